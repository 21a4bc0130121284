//go:build unix

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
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

func TestAKillAfterSaveLosesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h", "--journal", "off")
	c := s.Dial()
	spend(c, "a", 2000, 7)
	before := time.Now().Unix()
	expect(t, c.Do("SAVE"), "OK")
	if at := c.Do("LASTSAVE").(int64); at < before || at > time.Now().Unix() {
		t.Errorf("LASTSAVE is %d, the save was at %d or later", at, before)
	}
	spend(c, "late", 10, 1)
	s.Kill()
	c = start(t, "--dir", dir).Dial()
	left(c, "a", 2000, 993)
	// Not saved and not flushed within the hour: truly lost, so that this
	// test would notice if SAVE did nothing but wait for the next interval.
	expect(t, c.Do("DBSIZE"), int64(2000))
}

func TestBackgroundSaveSaves(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h", "--journal", "off")
	c := s.Dial()
	spend(c, "a", 100, 7)
	expect(t, c.Do("BGSAVE"), "Background saving started")
	testnet.Eventually(t, "the changes are saved", func() bool {
		info := c.Do("INFO", "persistence")
		return infoField(info, "rdb_changes_since_last_save") == "0" && infoField(info, "rdb_bgsave_in_progress") == "0"
	})
	s.Kill()
	left(start(t, "--dir", dir).Dial(), "a", 100, 993)
}

func TestDurabilityNoneKeepsNothing(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	s := start(t, "--dir", dir, "--durability", "none")
	c := s.Dial()
	spend(c, "a", 10, 7)
	expectError(t, c.Do("SAVE"), "ERR nothing is saved")
	s.Stop()
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the folder was made: %v", err)
	}
	expect(t, start(t, "--dir", dir, "--durability", "none").Dial().Do("DBSIZE"), int64(0))
}

// TestAFullBucketIsForgottenAcrossARestart sees that what is as new at the
// time of the restart does not count.
func TestAFullBucketIsForgottenAcrossARestart(t *testing.T) {
	t.Parallel()
	const now = 1_764_500_000_000_000_000
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--debug-clock", strconv.Itoa(now))
	c := s.Dial()
	expect(t, c.Do("THROTTLE", "b", "10", "1/m", "10").([]any)[0], int64(1))
	s.Stop()
	c = start(t, "--dir", dir, "--debug-clock", strconv.Itoa(now+600_000_000_000)).Dial()
	expect(t, c.Do("EXISTS", "b"), int64(0))
	expect(t, c.Do("TYPE", "b"), "none")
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
		!strings.Contains(stderr, "stop it first") || strings.Contains(stderr, "another folder") {
		t.Errorf("a backup of a running server: exit code %d, %s", code, stderr)
	}
	if code, _, stderr := tool(t, "inspect", dir); code != 1 || !strings.Contains(stderr, dir) || !strings.Contains(stderr, "stop it first") {
		t.Errorf("inspecting a running server: exit code %d, %s", code, stderr)
	}
	s.Stop()
	left(start(t, "--dir", dir).Dial(), "a", 10, 993)
}

func TestAKilledServerLeavesNoLock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir)
	s.Kill()
	expect(t, start(t, "--dir", dir).Dial().Do("PING"), "PONG")
}

func TestAFolderThatCannotBeIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	refuses(t, 2, path, path)
	refuses(t, 2, filepath.Join(path, "below"), path, "choose another directory with --dir")
}

func TestBackupAndInspect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir)
	spend(s.Dial(), "a", 300, 7)
	s.Stop()
	saved := filepath.Join(t.TempDir(), "backup.db")
	if code, stdout, stderr := tool(t, "backup", "--dir", dir, saved); code != 0 || stdout == "" {
		t.Fatalf("exit code %d, %q, %s", code, stdout, stderr)
	}
	if code, _, stderr := tool(t, "backup", "--dir", dir, saved); code != 1 || !strings.Contains(stderr, saved) {
		t.Errorf("a backup over a file: exit code %d, %s", code, stderr)
	}
	if code, _, stderr := tool(t, "backup", "--dir", filepath.Join(dir, "none"), saved+"2"); code != 1 || !strings.Contains(stderr, "none") {
		t.Errorf("a backup of nothing: exit code %d, %s", code, stderr)
	}
	code, stdout, stderr := tool(t, "inspect", saved)
	if code != 0 || !strings.Contains(stdout, "300") || !strings.Contains(stdout, "bucket") || strings.Contains(stdout, "a:17") {
		t.Errorf("exit code %d, %s\n%s", code, stdout, stderr)
	}
	code, stdout, stderr = tool(t, "inspect", "--keys", saved)
	if code != 0 || !strings.Contains(stdout, `db0 "a:17" bucket limit=1000 rate=1/h used=7 `) {
		t.Errorf("exit code %d, %s\n%s", code, stdout, stderr)
	}
	// A backup is a state file: it is restored by putting it in place.
	restored := t.TempDir()
	data, err := os.ReadFile(saved)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(restored, "state.db"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	left(start(t, "--dir", restored).Dial(), "a", 300, 993)
}

func TestTheBannerSaysWhatMatters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir)
	spend(s.Dial(), "a", 42, 7)
	s.Stop()
	s = start(t, "--dir", dir, "--interval", "700ms")
	for _, want := range []string{"addr=" + s.Addr, "durability=interval", "interval=700ms", "dir=" + dir, "keys=42", "protected_mode=yes", "version="} {
		s.AwaitLog(want)
	}
}

func TestJSONLog(t *testing.T) {
	t.Parallel()
	s := launch(t, "--log-format", "json")
	s.AwaitLog(`"msg":"listening"`)
	s.Stop()
	for line := range strings.Lines(s.Log()) {
		var entry map[string]any
		if err := json.Unmarshal([]byte(line), &entry); err != nil || entry["msg"] == nil || entry["level"] == nil {
			t.Errorf("%q is no entry: %v", line, err)
		}
	}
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

// TestAPipeInTheStatesPlaceIsRefused fails when the server or a tool waits for
// somebody to write to it.
func TestAPipeInTheStatesPlaceIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "state.db")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	refuses(t, 2, dir, path, "no regular file")
	for _, args := range [][]string{{"inspect", path}, {"inspect", dir}, {"backup", "--dir", dir, filepath.Join(t.TempDir(), "b.db")}} {
		if code, _, stderr := tool(t, args...); code != 1 || !strings.Contains(stderr, path) || !strings.Contains(stderr, "no regular file") {
			t.Errorf("%v: exit code %d, %s", args, code, stderr)
		}
	}
}
