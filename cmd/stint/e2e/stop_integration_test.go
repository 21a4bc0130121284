//go:build integration && unix

package e2e

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// blocked makes a client that has sent much and reads nothing, so that the
// server waits for it.
func blocked(t *testing.T, s *Server) {
	t.Helper()
	c, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	batch := []byte(strings.Repeat(command("ECHO", strings.Repeat("x", 10_000)), 100))
	for range 1000 {
		_ = c.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
		if _, err := c.Write(batch); err != nil {
			return // nobody takes it any more
		}
	}
	t.Fatal("the server takes 1 GB from a client that does not read")
}

func TestAStopDoesNotWaitForAClientThatNeverReads(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h")
	blocked(t, s)
	spend(s.Dial(), "a", 100, 7)
	s.Stop() // a stop that takes too long ends with exit code 1
	left(start(t, "--dir", dir).Dial(), "a", 100, 993)
}

// TestAnotherFileInTheStatesPlaceIsToldOf puts one there while the server runs.
func TestAnotherFileInTheStatesPlaceIsToldOf(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "state.db")
	s := start(t, "--dir", dir, "--interval", "20ms")
	c := s.Dial()
	spend(c, "a", 100, 7)
	expect(t, c.Do("SAVE"), "OK")
	if err := os.WriteFile(path+".tmp", []byte("notes"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		t.Fatal(err)
	}
	expectError(t, c.Do("SAVE"), "ERR ")
	info := c.Do("INFO", "persistence")
	if n, _ := strconv.Atoi(infoField(info, "rdb_changes_since_last_save")); n < 100 || infoField(info, "rdb_last_bgsave_status") != "err" || !strings.Contains(infoField(info, "flush_last_error"), path) {
		t.Errorf("INFO does not tell:\n%s", info)
	}
	s.Signal(syscall.SIGTERM)
	if code := s.Wait(); code != 1 || !strings.Contains(s.Log(), "lost") {
		t.Errorf("a stop that could not save: exit code %d\n%s", code, s.Log())
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "notes" {
		t.Errorf("the other file became %q, %v", b, err)
	}
}

// TestARepeatedTerminateLosesNothing sends SIGTERM twice, 0 to 5 ms apart, as
// supervisors do that signal a process and its group.
func TestARepeatedTerminateLosesNothing(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{0, 200 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2 * time.Millisecond, 3 * time.Millisecond, 5 * time.Millisecond} {
		dir := t.TempDir()
		s := start(t, "--dir", dir, "--interval", "1h")
		spend(s.Dial(), "a", 2000, 7)
		s.Signal(syscall.SIGTERM)
		<-time.After(pause)
		s.Signal(syscall.SIGTERM) // it may be gone already
		if code := s.Wait(); code != 0 || !strings.Contains(s.Log(), "msg=stopped") {
			t.Fatalf("%v apart: exit code %d:\n%s", pause, code, s.Log())
		}
		s = start(t, "--dir", dir)
		left(s.Dial(), "a", 2000, 993)
		s.Kill()
	}
}
