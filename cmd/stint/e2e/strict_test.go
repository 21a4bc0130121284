//go:build unix

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// strict starts a server that loses nothing. A slow fsync on a busy machine must not fail a command.
func strict(t *testing.T, dir string, more ...string) *Server {
	s := start(t, append([]string{"--dir", dir, "--durability", "strict", "--decision-timeout", "1m"}, more...)...)
	testnet.Eventually(t, "the node leads", func() bool {
		return strings.Contains(fmt.Sprint(s.Dial().Do("RAFT", "INFO")), "serving:1")
	})
	return s
}

// TestStrictLosesNothingThatWasAnswered kills the process after every answer.
func TestStrictLosesNothingThatWasAnswered(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	want := 1000
	for round := range 4 {
		s := strict(t, dir)
		c := s.Dial()
		for range 20 {
			want--
			if got := fmt.Sprint(c.Do("THROTTLE", "k", "1000", "1/d")); !strings.Contains(got, fmt.Sprint(" ", want, " ")) {
				t.Fatalf("start %d: %s, want %d left", round, got, want)
			}
		}
		s.Kill()
	}
}
