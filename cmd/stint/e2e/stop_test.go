//go:build unix

package e2e

import (
	"net"
	"os"
	"path/filepath"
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
		if !strings.Contains(s.Log(), want) {
			t.Errorf("no word of %q in\n%s", want, s.Log())
		}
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
