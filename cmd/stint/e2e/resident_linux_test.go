package e2e

import (
	"fmt"
	"os"
)

// resident is the resident set of the server in bytes.
func (s *Server) resident() int {
	s.t.Helper()
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", s.Pid()))
	if err != nil {
		s.t.Fatal(err)
	}
	var size, pages int
	if _, err := fmt.Sscan(string(statm), &size, &pages); err != nil {
		s.t.Fatalf("statm is %q: %v", statm, err)
	}
	return pages * os.Getpagesize()
}
