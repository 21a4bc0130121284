//go:build unix && !linux

package e2e

import (
	"os/exec"
	"strconv"
	"strings"
)

// resident is the resident set of the server in bytes.
func (s *Server) resident() int {
	s.t.Helper()
	out, err := exec.CommandContext(s.t.Context(), "ps", "-o", "rss=", "-p", strconv.Itoa(s.Pid())).Output()
	if err != nil {
		s.t.Fatalf("ps: %v", err)
	}
	kib, err := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil {
		s.t.Fatalf("ps prints %q: %v", out, err)
	}
	return kib << 10
}
