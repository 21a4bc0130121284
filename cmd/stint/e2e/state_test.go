//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// spend consumes cost units of capacity 1000 at 1/h from keys name:0 to
// name:n-1, in one pipeline.
func spend(c *Conn, name string, n, cost int) {
	c.t.Helper()
	var b strings.Builder
	for i := range n {
		b.WriteString(command("THROTTLE", name+":"+strconv.Itoa(i), "1000", "1/h", strconv.Itoa(cost)))
	}
	c.Raw(b.String())
	for i := range n {
		if r, ok := c.Reply().([]any); !ok || r[0] != int64(1) {
			c.t.Fatalf("key %d: %v", i, r)
		}
	}
}

// left expects that every key of spend has so many units left.
func left(c *Conn, name string, n int, units int64) {
	c.t.Helper()
	var b strings.Builder
	for i := range n {
		b.WriteString(command("THROTTLE", name+":"+strconv.Itoa(i), "1000", "1/h", "0"))
	}
	c.Raw(b.String())
	for i := range n {
		if r, ok := c.Reply().([]any); !ok || r[2] != units {
			c.t.Fatalf("%s:%d: %v, want %d units left", name, i, r, units)
		}
	}
}

func TestACleanStopLosesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h")
	c := s.Dial()
	spend(c, "a", 5000, 7)
	c.Do("SELECT", "9")
	spend(c, "b", 10, 3)
	c.Do("WINDOW", "w", "10", "1w", "4", "LOG")
	s.Stop()
	s = start(t, "--dir", dir, "--interval", "1h")
	c = s.Dial()
	expect(t, c.Do("DBSIZE"), int64(5000))
	left(c, "a", 5000, 993)
	c.Do("SELECT", "9")
	expect(t, c.Do("DBSIZE"), int64(11))
	left(c, "b", 10, 997)
	expect(t, c.Do("WINDOW", "w", "10", "1w", "7", "LOG", "PEEK").([]any)[0], int64(0))
	expect(t, c.Do("TYPE", "w"), "log")

	// What is deleted stays deleted.
	expect(t, c.Do("DEL", "w", "b:0"), int64(2))
	c.Do("SELECT", "0")
	expect(t, c.Do("FLUSHDB"), "OK")
	s.Stop()
	c = start(t, "--dir", dir).Dial()
	expect(t, c.Do("DBSIZE"), int64(0))
	c.Do("SELECT", "9")
	expect(t, c.Do("DBSIZE"), int64(9))
	expect(t, c.Do("EXISTS", "w", "b:0"), int64(0))
}

// refuses expects that a server with this folder ends by itself, soon, with
// one sentence on stderr and without ever having listened.
func refuses(t *testing.T, exit int, dir string, want ...string) {
	t.Helper()
	s := launch(t, "--dir", dir)
	code := s.Wait()
	log := s.Log()
	last := strings.TrimSpace(log[strings.LastIndex(strings.TrimRight(log, "\n"), "\n")+1:])
	if code != exit || strings.Contains(log, "msg=listening") || strings.Contains(log, "panic") || strings.Contains(log, "goroutine ") {
		t.Errorf("exit code %d, want %d and no listener:\n%s", code, exit, log)
	}
	for _, w := range want {
		if !strings.Contains(last, w) {
			t.Errorf("the last line is %q, want one that says %q", last, w)
		}
	}
}

func TestALockedFolderIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir)
	c := s.Dial()
	spend(c, "a", 10, 7)
	refuses(t, 1, dir, dir)
	expect(t, c.Do("PING"), "PONG")
	if code, _, stderr := tool(t, "backup", "--dir", dir, filepath.Join(t.TempDir(), "b.db")); code != 1 || !strings.Contains(stderr, dir) ||
		!strings.Contains(stderr, "stop it first") || strings.Contains(stderr, "another directory") {
		t.Errorf("a backup of a running server: exit code %d, %s", code, stderr)
	}
	if code, _, stderr := tool(t, "inspect", dir); code != 1 || !strings.Contains(stderr, dir) || !strings.Contains(stderr, "stop it first") {
		t.Errorf("inspecting a running server: exit code %d, %s", code, stderr)
	}
	s.Stop()
	left(start(t, "--dir", dir).Dial(), "a", 10, 993)
}

func TestAnAddressInUseIsRefused(t *testing.T) {
	t.Parallel()
	s := start(t)
	second := launch(t, "--addr", s.Addr)
	if code := second.Wait(); code != 1 || !strings.Contains(second.Log(), s.Addr) {
		t.Errorf("exit code %d:\n%s", code, second.Log())
	}
	// It gave its folder back: nothing keeps a third from using it.
	expect(t, s.Dial().Do("PING"), "PONG")
}

// TestAStopUnderLoadKeepsEveryAnswer stops the server while clients decide:
// each answer that arrived is there after the restart.
func TestAStopUnderLoadKeepsEveryAnswer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h")
	const clients = 8
	answered := make(chan [2]int, clients)
	running := make(chan struct{}, clients)
	for i := range clients {
		c := s.Dial()
		go func() {
			n := 0
			for {
				_ = c.SetDeadline(time.Now().Add(ioTimeout))
				if _, err := c.Write([]byte(command("THROTTLE", fmt.Sprintf("c%d:%d", i, n), "1000", "1/h", "7"))); err != nil {
					break
				}
				r, err := readReply(c.r)
				if err != nil {
					break
				}
				if all, ok := r.([]any); !ok || all[0] != int64(1) {
					break
				}
				n++
				if n == 100 {
					running <- struct{}{}
				}
			}
			answered <- [2]int{i, n}
		}()
	}
	for range clients {
		select {
		case <-running:
		case <-time.After(ioTimeout):
			t.Fatal("the clients do not get answers")
		}
	}
	s.Stop()
	c := start(t, "--dir", dir).Dial()
	for range clients {
		a := <-answered
		if a[1] < 100 {
			t.Errorf("client %d got %d answers only", a[0], a[1])
		}
		left(c, fmt.Sprintf("c%d", a[0]), a[1], 993)
	}
}
