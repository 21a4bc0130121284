//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// hangup sends SIGHUP and waits for another line that has text.
func (s *Server) hangup(text string) {
	s.t.Helper()
	was := strings.Count(s.Log(), text)
	s.Signal(syscall.SIGHUP)
	testnet.Eventually(s.t, "the log says "+text, func() bool { return strings.Count(s.Log(), text) > was })
}

func TestThePasswordIsReadAgain(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "password")
	set := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	set("first-word\n")
	s := start(t, "--requirepass-file", path, "--log-level", "debug")
	in := s.Dial()
	expect(t, in.Do("AUTH", "first-word"), "OK")
	s.hangup("SIGHUP: the password is the same")

	set("second-word\n")
	s.hangup("SIGHUP: the password has changed")
	expect(t, in.Do("PING"), "PONG")
	c := s.Dial()
	expectError(t, c.Do("AUTH", "first-word"), "WRONGPASS")
	expect(t, c.Do("AUTH", "second-word"), "OK")

	// A file that is empty, while an editor writes it, opens nothing.
	for _, text := range []string{"", "\n", strings.Repeat("x", 5000) + "\n"} {
		set(text)
		s.hangup("SIGHUP: the password file is rejected, the previous password stays in use")
		c := s.Dial()
		expectError(t, c.Do("PING"), "NOAUTH")
		expect(t, c.Do("AUTH", "second-word"), "OK")
	}
	s.Stop()
	if log := s.Log(); strings.Contains(log, "first-word") || strings.Contains(log, "second-word") || strings.Contains(log, "xxxx") {
		t.Errorf("the log shows a password:\n%s", log)
	}
}
