//go:build unix

package cluster

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// keyCounters are ways in which a script counts the keys of its database.
var keyCounters = map[string]string{
	"KEYS":   `local n = #redis.call('KEYS', 'slot:*')`,
	"DBSIZE": `local n = redis.call('DBSIZE')`,
	"SCAN": `local n, cursor = 0, '0'
repeat
  local page = redis.call('SCAN', cursor, 'MATCH', 'slot:*', 'COUNT', 2)
  n, cursor = n + #page[2], page[1]
until cursor == '0'`,
	"RANDOMKEY": `local n = redis.call('RANDOMKEY') and 5 or 0`,
}

// onNodeAndFollower runs f with a single node, and with a follower of a cluster.
func onNodeAndFollower(t *testing.T, f func(t *testing.T, b *testbed, n *node)) {
	t.Run("one node", func(t *testing.T) {
		simulate(t, func(t *testing.T, b *testbed) { f(t, b, b.started("n", nil)) })
	})
	t.Run("a follower", func(t *testing.T) {
		simulate(t, func(t *testing.T, b *testbed) {
			c := b.startCluster(3, nil)
			f(t, b, c.nodes.Without(c.nodes.AwaitLeader())[0])
		})
	})
}

func TestAScriptThatCountsKeysAdmitsItsLimit(t *testing.T) {
	onNodeAndFollower(t, func(t *testing.T, b *testbed, n *node) {
		conns := make([]*harness.Conn, 20)
		for i := range conns {
			conns[i] = b.connect(n)
			defer conns[i].Close()
		}
		for name, count := range keyCounters {
			n.Must("FLUSHALL")
			script := count + "\nif n >= 5 then return 0 end redis.call('SET', KEYS[1], 1, 'EX', 60) return 1"
			var allowed atomic.Int64
			var callers sync.WaitGroup
			for i, c := range conns {
				callers.Go(func() {
					reply, err := c.Do(patience, "EVAL", script, "1", fmt.Sprint("slot:", i))
					admitted, ok := reply.(int64)
					if !ok {
						t.Errorf("%s: %v, %v", name, reply, err)
					}
					allowed.Add(admitted)
				})
			}
			callers.Wait()
			want := int64(5)
			if name == "RANDOMKEY" {
				want = 1
			}
			if allowed.Load() != want {
				t.Errorf("%s: %d requests are allowed, want %d", name, allowed.Load(), want)
			}
		}
	})
}

func TestATransactionListsItsOwnWrites(t *testing.T) {
	onNodeAndFollower(t, func(t *testing.T, b *testbed, n *node) {
		conn := b.connect(n)
		defer conn.Close()
		for queue, want := range map[string]string{
			"SET new 1;KEYS n*;DBSIZE":                         "[OK [new] 2]",
			"DEL old;KEYS *;DBSIZE;RANDOMKEY":                  "[1 [] 0 <nil>]",
			"RENAME old new;SCAN 0;RANDOMKEY":                  "[OK [0 [new]] new]",
			"DEL old;HSET old f 1;SCAN 0 TYPE hash;DBSIZE":     "[1 1 [0 [old]] 1]",
			"FLUSHDB;SADD new m;KEYS *;DBSIZE":                 "[OK 1 [new] 1]",
			"SELECT 1;SET new 1;KEYS *;SELECT 0;KEYS *":        "[OK OK [new] OK [old]]",
			"SET new 1;EVAL_RO return(redis.call('DBSIZE')) 0": "[OK 2]",
		} {
			commands := [][]string{{"FLUSHALL"}, {"SET", "old", "1"}, {"MULTI"}}
			for command := range strings.SplitSeq(queue+";EXEC", ";") {
				commands = append(commands, strings.Fields(command))
			}
			replies, _, err := exchange(conn, patience, commands...)
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(replies[len(replies)-1]); got != want {
				t.Errorf("%s: got %s, want %s", queue, got, want)
			}
		}
	})
}

// TestATransactionScansTheUsageOfItsPipeline fails if USAGESCAN, which reads only committed keys, shares a log entry
// with an earlier check of its connection.
func TestATransactionScansTheUsageOfItsPipeline(t *testing.T) {
	onNodeAndFollower(t, func(t *testing.T, b *testbed, n *node) {
		n.Must("POLICY", "SET", "quota", "calendar-window", "10", "month")
		conn := b.connect(n)
		defer conn.Close()
		scan := []string{"USAGESCAN", "quota", "0", "COUNT", "1000"}
		replies, _, err := exchange(conn, patience, []string{"LIMIT", "quota", "alice"}, []string{"MULTI"}, scan, []string{"EXEC"})
		if err != nil || !strings.Contains(fmt.Sprint(replies), "alice") {
			t.Errorf("%v, %v", replies, err)
		}
	})
}
