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

// Editors such as nano write in place, so a whole edit can equal the beginning of the previous file.
func TestAFileThatIsShortenedInPlaceIsLoaded(t *testing.T) {
	t.Parallel()
	const (
		admin  = "user default on nopass ~* &* +@all\n"
		former = "user former on >secret ~* +@all\n"
		api    = "policies:\n  api:\n    fixed-window: {limit: 1, period: 1d}\n"
	)
	write := func(t *testing.T, path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	startAndEdit := func(t *testing.T, flag, before, after string) *Server {
		path := filepath.Join(t.TempDir(), "file")
		write(t, path, before)
		s := start(t, flag, path)
		write(t, path, after)
		return s
	}
	t.Run("the last user, by SIGHUP", func(t *testing.T) {
		s := startAndEdit(t, "--aclfile", admin+former, admin)
		expect(t, s.Dial().Do("AUTH", "former", "secret"), "OK")
		s.hangup("SIGHUP: ")
		expectError(t, s.Dial().Do("AUTH", "former", "secret"), "WRONGPASS")
	})
	t.Run("the last user, by ACL LOAD", func(t *testing.T) {
		s := startAndEdit(t, "--aclfile", admin+former, admin)
		expect(t, s.Dial().Do("ACL", "LOAD"), "OK")
		expectError(t, s.Dial().Do("AUTH", "former", "secret"), "WRONGPASS")
	})
	t.Run("a password without a final newline", func(t *testing.T) {
		s := startAndEdit(t, "--requirepass-file", "first-word\n", "second-word")
		s.hangup("SIGHUP: ")
		expectError(t, s.Dial().Do("AUTH", "first-word"), "WRONGPASS")
		expect(t, s.Dial().Do("AUTH", "second-word"), "OK")
	})
	t.Run("shadow mode in the last line", func(t *testing.T) {
		s := startAndEdit(t, "--policies", api+"    shadow: true\n", api)
		c := s.Dial()
		allows := func() bool { return c.Do("LIMIT", "api", "k", "2").([]any)[0] == int64(1) }
		if !allows() {
			t.Fatal("the policy denies in shadow mode")
		}
		s.Signal(syscall.SIGHUP)
		testnet.Eventually(t, "the policy denies", func() bool { return !allows() })
	})
}
