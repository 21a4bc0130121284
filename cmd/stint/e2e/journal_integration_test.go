//go:build integration && unix

package e2e

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// tally is a client whose every request adds one to all of its counters, or to none.
type tally struct {
	request     []string
	counters    []string // commands that read them
	acked, sent int64
}

const tallyLimit = 1_000_000

func tallies() []*tally {
	const bucket, log = "token-bucket:1000000:1/s", "sliding-log:1000000:1h"
	return []*tally{
		{request: []string{"THROTTLE b 1000000 1/s"}, counters: []string{"THROTTLE b 1000000 1/s 0"}},
		{request: []string{"LIMITALL " + bucket + " x 1 " + log + " y 1"}, counters: []string{"LIMIT " + bucket + " x 0", "LIMIT " + log + " y 0"}},
		{request: []string{"MULTI", "INCR m", "RPUSH list element", "EXEC"}, counters: []string{"INCRBY m 0", "LLEN list"}},
		{request: []string{"EVAL redis.call('zadd','z',1,redis.call('incr','e')) 0"}, counters: []string{"INCRBY e 0", "ZCARD z"}},
		// Every third of these begins a block of the journal.
		{request: []string{"SET large " + strings.Repeat("x", 90_000), "INCR l"}, counters: []string{"INCRBY l 0"}},
	}
}

// roundsToLoop is how many round trips a connection needs until an event loop has served it.
const roundsToLoop = 5

// run sends requests until the server is gone. It calls begun once, when the connection has reached an event loop.
func (y *tally) run(addr string, begun func()) {
	begun = sync.OnceFunc(begun)
	defer begun()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer c.Close()
	var request []byte
	for _, line := range y.request {
		request = append(request, command(strings.Fields(line)...)...)
	}
	in := bufio.NewReader(c)
	for round := 1; ; round++ {
		y.sent++
		_, _ = c.Write(request) // the read fails too
		for range y.request {
			if _, err := readReply(in); err != nil {
				return
			}
		}
		y.acked++
		if round == roundsToLoop {
			begun()
		}
	}
}

func (y *tally) verify(c *Conn, kill int) {
	for _, line := range y.counters {
		reply := c.Do(strings.Fields(line)...)
		if decision, ok := reply.([]any); ok {
			reply = tallyLimit - decision[2].(int64)
		}
		n, ok := reply.(int64)
		if !ok || n < y.acked || n > y.sent {
			c.t.Fatalf("after kill %d, %s counts %v, want %d to %d", kill, line, reply, y.acked, y.sent)
		}
		y.acked, y.sent = n, n
	}
}

// killUnderLoad kills a server at seeded moments of its load, its flushes and its start.
func killUnderLoad(t *testing.T, kills int) {
	dir, r, clients := t.TempDir(), rand.New(rand.NewPCG(1, 0)), tallies()
	for kill := 0; ; kill++ {
		args := []string{"--dir", dir, "--debug-clock", strconv.Itoa(1_800_000_000e9), "--interval", []string{"10ms", "1h"}[r.IntN(2)]}
		if kill%4 == 3 {
			// The first line of the log precedes the replay, and the other its checkpoint.
			s, after := launch(t, args...), []string{"for tests", "is replayed"}[r.IntN(2)]
			s.AwaitLog(after)
			<-time.After(time.Duration(r.Int64N(1e6 << r.IntN(5))))
			s.Kill()
			continue
		}
		s := start(t, args...)
		c := s.Dial()
		for _, y := range clients {
			y.verify(c, kill)
		}
		c.Close()
		if kill >= kills {
			return
		}
		var begun, ended sync.WaitGroup
		begun.Add(len(clients))
		for _, y := range clients {
			ended.Go(func() { y.run(s.Addr, begun.Done) })
		}
		begun.Wait()
		<-time.After(time.Duration(r.Int64N(40e6)))
		s.Kill()
		ended.Wait()
	}
}

func TestAKillUnderLoadLosesNothing(t *testing.T) {
	t.Parallel()
	killUnderLoad(t, 4)
}

func TestStrictImportsTheJournal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir, "--interval", "1h")
	spend(s.Dial(), "a", 10, 7)
	s.Kill()
	left(strict(t, dir).Dial(), "a", 10, 993)
	if code, out, _ := tool(t, "inspect", filepath.Join(dir, "state.db.imported")); code != 0 || !strings.Contains(out, "10 keys") {
		t.Errorf("the file that was put aside:\n%s", out)
	}
}

func TestACrashIsReportedByEveryReader(t *testing.T) {
	t.Parallel()
	const lost = "changes after the last flush are lost"
	dir := t.TempDir()
	state := filepath.Join(dir, "state.db")
	start(t, "--dir", dir).Kill()
	copies := func(warning string) {
		for _, args := range [][]string{{"backup", filepath.Join(t.TempDir(), "b"), "--dir", dir}, {"restore", state, "--dir", t.TempDir()}} {
			if code, out, errs := tool(t, args...); code != 0 || !strings.Contains(out, warning) {
				t.Errorf("%s, want %q: exit code %d\n%s%s", args[0], warning, code, out, errs)
			}
		}
	}
	copies("up to its last intact record")
	if err := os.Remove(state + ".journal"); err != nil {
		t.Fatal(err)
	}
	copies(lost)
	strict(t, dir).AwaitLog(lost)
}

func TestAStoppedJournalIsReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "state.db.journal")
	if err := os.MkdirAll(filepath.Join(path, "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	s := start(t, "--dir", dir, "--interval", "20ms")
	c := s.Dial()
	spend(c, "a", 10, 7)
	if _, out, _ := tool(t, "status", "--addr", s.Addr); !strings.Contains(strings.ToLower(out), "the journal has stopped") {
		t.Errorf("status and log:\n%s\n%s", out, s.Log())
	}
	s.AwaitLog("the journal has stopped")
	if err := os.Remove(filepath.Join(path, "in the way")); err != nil {
		t.Fatal(err)
	}
	testnet.Eventually(t, "the journal restarts", func() bool {
		return strings.Contains(fmt.Sprint(c.Do("INFO", "persistence")), "journal_failing:0\r\njournal_failures:1\r\n")
	})
	spend(c, "a", 10, 7)
	s.Kill()
	left(start(t, "--dir", dir).Dial(), "a", 10, 986)
}

func TestConfigGetShowsTheJournal(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]string{"--journal=on": "on", "--journal=off": "off", "--durability=none": "off"} {
		c := start(t, "--dir", t.TempDir(), flag).Dial()
		if got := fmt.Sprint(c.Do("CONFIG", "GET", "journal")); got != "[journal "+want+"]" {
			t.Errorf("%s: %s", flag, got)
		}
	}
}
