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

// TestManySignalsLoseNothing sends signals of both kinds without a pause for
// as long as the process lives.
func TestManySignalsLoseNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h")
	spend(s.Dial(), "a", 20_000, 7)
	tick := time.NewTicker(200 * time.Microsecond)
	defer tick.Stop()
	for i, over := 0, false; !over; i++ {
		s.Signal([]syscall.Signal{syscall.SIGTERM, syscall.SIGINT}[i%2])
		select {
		case <-s.Done():
			over = true
		case <-tick.C:
		}
	}
	if code := s.Wait(); code != 0 || !strings.Contains(s.Log(), "msg=stopped") {
		t.Fatalf("exit code %d:\n%s", code, s.Log())
	}
	left(start(t, "--dir", dir).Dial(), "a", 20_000, 993)
}

func TestInterruptStopsAsTerminateDoes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h")
	spend(s.Dial(), "a", 100, 7)
	s.Signal(syscall.SIGINT)
	if code := s.Wait(); code != 0 {
		t.Errorf("exit code %d:\n%s", code, s.Log())
	}
	left(start(t, "--dir", dir).Dial(), "a", 100, 993)
}

// TestWarnings sees that what may surprise is said.
func TestWarnings(t *testing.T) {
	t.Parallel()
	s := launch(t, "--debug-clock", "1", "--addr", "0.0.0.0:0", "--protected-mode", "no")
	s.AwaitLog("msg=listening")
	for _, want := range []string{"for tests", "everyone who can reach this address"} {
		s.AwaitLog(want)
	}
}

// TestAWrongFileIsNotTriedAgain wants the exit code after which systemd does not start the server again.
func TestAWrongFileIsNotTriedAgain(t *testing.T) {
	t.Parallel()
	typo := filepath.Join(t.TempDir(), "typo.yaml")
	if err := os.WriteFile(typo, []byte("polices: [x]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, option := range []string{"--policies", "--rules", "--envoy-rules"} {
		for _, path := range []string{typo, "/none/there"} {
			s := launch(t, "--http-addr", "127.0.0.1:0", option, path)
			if code := s.Wait(); code != 2 || !strings.Contains(s.Log(), "stint: "+option+": "+path) {
				t.Errorf("%s %s: exit code %d\n%s", option, path, code, s.Log())
			}
		}
	}
	if s := launch(t, "--addr", "unix:/none/there"); s.Wait() != 2 {
		t.Error(s.Log())
	}
}

// TestAnAddressInUseIsExplained wants a sentence with a way out.
func TestAnAddressInUseIsExplained(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	addr := l.Addr().String()
	s := launch(t, "--addr", addr)
	code := s.Wait()
	lines := strings.Split(strings.TrimSpace(s.Log()), "\n")
	last := lines[len(lines)-1]
	if code != 1 || !strings.HasPrefix(last, "stint: cannot listen on "+addr+": ") || strings.Count(last, addr) != 1 || !strings.Contains(last, "--addr") {
		t.Errorf("exit code %d, %q", code, last)
	}
}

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
