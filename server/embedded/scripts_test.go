package embedded

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
	"github.com/stint-dev/stint/server/script"
)

// pipelined sends inline commands, separated by semicolons, in one write on a new connection. An error is
// shortened to its first word.
func pipelined(t *testing.T, s *Server, commands string) string {
	t.Helper()
	c, err := s.Dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	lines := strings.Split(strings.TrimSuffix(commands, ";"), ";")
	go c.Write([]byte(strings.Join(lines, "\r\n") + "\r\n"))
	replies, r := make([]resp.Reply, len(lines)), bufio.NewReader(c)
	for i := range replies {
		replies[i], err = resp.Read(r)
		if err != nil {
			t.Fatalf("reply %d to %.80s: %v", i, commands, err)
		}
	}
	return showReplies(replies)
}

func showReplies(replies []resp.Reply) string {
	var all []string
	for _, r := range replies {
		switch r.Kind {
		case '-':
			r.Text, _, _ = strings.Cut(r.Text, " ")
		case '_':
			r.Text = "nil"
		case '*', '%':
			r.Text = "[" + showReplies(r.Items) + "]"
		}
		all = append(all, r.Text)
	}
	return strings.Join(all, " ")
}

func wantReplies(t *testing.T, s *Server, commands, want string) {
	t.Helper()
	if got := pipelined(t, s, commands); got != want {
		t.Errorf("%.200s\n got %.300s\nwant %.300s", commands, got, want)
	}
}

// scriptLeader waits until the nodes agree on one of them as the leader, and replicate scripts.
func scriptLeader(t *testing.T, nodes ...*Server) (leader *Server) {
	t.Helper()
	testnet.Eventually(t, "all nodes follow one leader", func() bool {
		leader = nodes[leaderOf(t, nodes...)]
		id := leader.group.Status().ServerID
		return !slices.ContainsFunc(nodes, func(s *Server) bool {
			st := s.group.Status()
			return !st.Serving || st.Leader == nil || st.Leader.ServerID != id || st.FormatLevel < store.ScriptsLevel
		})
	})
	return leader
}

const incrScript = "return redis.call('incr','n')"

var incrSHA = script.SHA([]byte(incrScript))

const loadIncr = `SCRIPT LOAD "` + incrScript + `"`

// ticking returns a clock that gains a microsecond with each reading. TIME is unique across entries only if scripts
// take time, and in virtual time they take none.
func ticking() func() time.Time {
	var readings atomic.Int64
	return func() time.Time { return time.Now().Add(time.Duration(readings.Add(1)) * time.Microsecond) }
}

// testSharedEntries compares replies with those of a node without Raft, and counts entries.
func testSharedEntries(t *testing.T, leader, via *Server) {
	model := start(t, Config{Now: ticking()})
	compare := func(commands string) {
		t.Helper()
		wantReplies(t, via, commands, pipelined(t, model, commands))
	}
	compare("FLUSHALL;" + loadIncr)
	for _, unit := range []string{
		`EVAL "` + incrScript + `" 0;`,
		"EVALSHA " + incrSHA + " 0;",
		"MULTI;INCR n;GET n;EXEC;",
		"MSET a 1 b 2;RENAME a c;",
		"INCR n;MULTI;EVALSHA " + incrSHA + " 0;LPOP n;EXEC;EVAL error() 0;MULTI;EXEC;EVALSHA f 0;",
		`EVAL "return redis.call('zadd','z',1,table.concat(redis.call('time'),'.'))" 0;`,
	} {
		before := leader.group.Status().Entries
		compare(strings.Repeat(unit, 100))
		// A batch also ends with the read buffer.
		if n := leader.group.Status().Entries - before; n > 4 {
			t.Errorf("100 times %s: %d entries, want at most 4", unit, n)
		}
	}
	const megabytes = `EVAL "for i=1,ARGV[1] do redis.call('setrange',ARGV[1]..i,900000,'x') end" 0 `
	for _, commands := range []string{
		`SET new 1;EVAL "return redis.call('keys','new*')" 0;SET other 1;MULTI;INCR n;DBSIZE;EXEC`,
		"WATCH n;INCR n;MULTI;INCR n;EXEC;MULTI;INCR n;EXEC;INCR n",
		"MULTI;" + loadIncr + ";SCRIPT LOAD (;EXEC;WATCH n;INCR n;MULTI;" + loadIncr + ";EXEC",
		"INCR n;MULTI;INCR n;NOSUCH;EXEC;MULTI;INCR n;DISCARD;EXEC;MULTI;SELECT 1;INCR n;EXEC;MULTI;INCR n;EXEC;INCR n",
		strings.Repeat(`EVAL "return string.rep('x',30000)" 0;MULTI;INCR n;EXEC;`, 10),
		megabytes + "1;" + megabytes + "4;STRLEN 44;FLUSHALL",
	} {
		compare(commands)
	}
	wantReplies(t, via, `INCR n;EVAL "redis.call('incr','n') string.rep('x',1e8)" 0;INCR n`, "1 ERR 2")
}

func TestScriptsOnAStrictNode(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		cfg := Config{Dir: testnet.TempDir(t), Durability: DurabilityStrict, Now: ticking()}
		s := scriptLeader(t, start(t, cfg))
		testSharedEntries(t, s, s)

		before := s.group.Status().Entries
		pipelined(t, s, strings.Repeat(loadIncr+";", 50))
		if n := s.group.Status().Entries - before; n > 0 {
			t.Errorf("loading a known script has written %d entries", n)
		}
		for _, c := range [][2]string{{"FLUSHALL", "[1] 1"}, {"RAFT SNAPSHOT", "[1] 2"}, {"SCRIPT FLUSH", "[0] NOSCRIPT"}} {
			wantReplies(t, s, c[0], "OK")
			s.Shutdown(context.Background())
			s = scriptLeader(t, start(t, cfg))
			wantReplies(t, s, fmt.Sprintf("SCRIPT EXISTS %s;EVALSHA %[1]s 0", strings.ToUpper(incrSHA)), c[1])
		}
	})
}

func TestScriptLoadAtFullMemory(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		cfg := Config{Dir: testnet.TempDir(t), Durability: DurabilityStrict, MaxMemory: 1 << 20}
		s := scriptLeader(t, start(t, cfg))
		wantReplies(t, s, "SETRANGE a 500000 x;SETRANGE a 1100000 x;SET b 1;"+loadIncr, "500001 1100001 OOM "+incrSHA)
		s.Shutdown(context.Background())
		wantReplies(t, scriptLeader(t, start(t, cfg)), "SCRIPT EXISTS "+incrSHA, "[1]")
	})
}

func TestScriptsWithoutAQuorum(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		cfg := threeNodes(t, sim)[0]
		cfg.DecisionTimeout = 10 * time.Millisecond
		s := start(t, cfg)
		wantReplies(t, s, loadIncr+";SCRIPT FLUSH", incrSHA+" CLUSTERDOWN")
		wantReplies(t, s, "SCRIPT EXISTS f "+incrSHA, "[0 1]")
		wantReplies(t, s, "MULTI;"+loadIncr+";SCRIPT LOAD (;EXEC", "OK QUEUED QUEUED ["+incrSHA+" ERR]")
		wantReplies(t, s, "MULTI;"+loadIncr+";INCR n;EXEC", "OK QUEUED QUEUED CLUSTERDOWN")
	})
}
