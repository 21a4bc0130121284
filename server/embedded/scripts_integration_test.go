//go:build integration

package embedded

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestScriptsInACluster(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		var nodes []*Server
		for _, cfg := range threeNodes(t, sim) {
			nodes = append(nodes, start(t, cfg))
		}
		leader := scriptLeader(t, nodes...)
		followers := slices.DeleteFunc(slices.Clone(nodes), func(s *Server) bool { return s == leader })
		testSharedEntries(t, leader, leader)
		testSharedEntries(t, leader, followers[0])
		everywhere := func(nodes []*Server, want string) {
			t.Helper()
			for _, s := range nodes {
				wantReplies(t, s, fmt.Sprintf("FLUSHALL;SCRIPT EXISTS %s f;EVALSHA %[1]s 0", incrSHA), want)
			}
		}
		wantReplies(t, followers[1], "SCRIPT FLUSH", "OK")
		everywhere(nodes, "OK [0 0] NOSCRIPT")
		wantReplies(t, followers[0], "MULTI;"+loadIncr+";EXEC", "OK QUEUED ["+incrSHA+"]")
		everywhere(nodes, "OK [1 0] 1")
		wantReplies(t, leader, "SCRIPT FLUSH;"+loadIncr, "OK "+incrSHA)
		leader.Shutdown(context.Background())
		scriptLeader(t, followers...)
		everywhere(followers, "OK [1 0] 1")
	})
}

// testSharedEntries compares replies with those of a node without Raft, and counts entries.
func testSharedEntries(t *testing.T, leader, via *Server) {
	model := start(t, Config{})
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
		cfg := Config{Dir: testnet.TempDir(t), Durability: DurabilityStrict}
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
