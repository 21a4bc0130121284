package introspect

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// noon is a time at which a minute begins.
const noon = 1_700_049_600 * second

// refusing is a keyspace that has allowed jobs:k so many times, and refused it once more often.
func refusing(t *testing.T, allowed, now int64) *engine.Keyspace {
	t.Helper()
	ks, err := engine.New(engine.Options{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	ks.BeginRefusals(now - 300*second)
	tx := ks.Begin(now)
	defer tx.End()
	p, wrong := policy.Parse([]byte("jobs"), split(fmt.Sprint("fixed-window ", allowed, " 1m")))
	if wrong != nil {
		t.Fatal(wrong)
	}
	if err := tx.SetPolicy(p); err != nil {
		t.Fatal(err)
	}
	for range 2*allowed + 1 {
		if _, err := tx.Limit(tx.Policy([]byte("jobs")), []byte("jobs:k"), 1, limit.Consume, nil); err != nil {
			t.Fatal(err)
		}
	}
	return ks
}

// TestWhatNodesHaveCounted fixes the replies of TOP, STATS and REFUSALS byte for byte: of one server, and of a
// cluster in which a node is missing.
func TestWhatNodesHaveCounted(t *testing.T) {
	bulk := func(words ...string) (s string) {
		for _, w := range words {
			s += fmt.Sprintf("$%d\r\n%s\r\n", len(w), w)
		}
		return s
	}
	// pairs is a map in RESP2, and in RESP3 after the bar.
	pairs := func(n int) string { return fmt.Sprintf("{*%d|%%%d}\r\n", 2*n, n) }
	counts := func(n ...int) (s string) {
		for i, name := range []string{"allowed", "refused", "reduced", "banned", "shadow", "units", "near_limit", "bans"} {
			s += bulk(name) + fmt.Sprintf(":%d\r\n", n[i])
		}
		return s
	}
	run := func(at, refused, wait int64) string {
		return bulk("minute") + fmt.Sprintf(":%d\r\n", at/second) + bulk("refused") + fmt.Sprintf(":%d\r\n", refused) +
			bulk("reason", "quota", "wait_ms") + fmt.Sprintf(":%d\r\n", wait) + bulk("cost") + ":1\r\n"
	}
	minute := func(at, refused, wait int64) string { return pairs(5) + run(at, refused, wait) }
	found := func(key string, at, refused, wait int64) string {
		return pairs(6) + bulk("key", key) + run(at, refused, wait)
	}
	row := func(key string, estimate int) string {
		return "*3\r\n" + bulk(key) + fmt.Sprintf(":%d\r\n:0\r\n", estimate)
	}
	const missing = "(n3 is missing: it cannot be reached)"

	one := refusing(t, 2, noon)
	cluster := []*engine.Keyspace{refusing(t, 2, noon), refusing(t, 4, noon+60*second), refusing(t, 1, noon+60*second)}
	for name, c := range map[string]struct {
		ask   func(context.Context, store.Query) []store.NodeCounts
		steps [][2]string
	}{
		"one server": {
			func(_ context.Context, q store.Query) []store.NodeCounts {
				return []store.NodeCounts{q.Answer(one, noon)}
			},
			[][2]string{
				{"TOP DENIED", "*1\r\n" + row("jobs:k", 3)},
				{"TOP busy 1", "*1\r\n" + row("jobs:k", 5)},
				{"STATS", pairs(1) + bulk("jobs") + pairs(8) + counts(2, 3, 0, 0, 0, 2, 1, 0)},
				{"STATS jobs", pairs(8) + counts(2, 3, 0, 0, 0, 2, 1, 0)},
				{"STATS other", "{$-1|_}\r\n"},
				{"REFUSALS jobs:k", fmt.Sprintf("*3\r\n:%d\r\n*1\r\n", noon/second-300) + minute(noon, 3, 60_000) + "*0\r\n"},
				{"REFUSALS jobs:x", fmt.Sprintf("*3\r\n:%d\r\n*0\r\n*0\r\n", noon/second-300)},
				{"REFUSALS find S:K", fmt.Sprintf("*3\r\n:%d\r\n*1\r\n", noon/second-300) + found("jobs:k", noon, 3, 60_000) + "*0\r\n"},
				{"REFUSALS FIND x", fmt.Sprintf("*3\r\n:%d\r\n*0\r\n*0\r\n", noon/second-300)},
				{"REFUSALS jobs k", "-ERR wrong number of arguments for 'refusals' command: REFUSALS <key [COUNT count] | FIND part>\r\n"},
				{"REFUSALS FIND " + strings.Repeat("k", 4097), "-ERR invalid part '" + strings.Repeat("k", 64) + "'...: want 1 to 4096 bytes\r\n"},
				{"REFUSALS jobs:k COUNT 0", "-ERR invalid count '0': want a whole number from 1 to 10080\r\n"},
				{"TOP BEST", "-ERR invalid option 'BEST': want DENIED or BUSY\r\n"},
				{"TOP BUSY 0", "-ERR invalid count '0': want a whole number from 1 to 1000\r\n"},
				{"TOP BUSY 1001", "-ERR invalid count '1001': want a whole number from 1 to 1000\r\n"},
				{"TOP BUSY 1 2", "-ERR wrong number of arguments for 'top' command: TOP <DENIED | BUSY> [count]\r\n"},
				{"STATS api hourly", "-ERR wrong number of arguments for 'stats' command: STATS [policy]\r\n"},
				{"REFUSALS " + strings.Repeat("k", 4097), "-ERR invalid key '" + strings.Repeat("k", 64) + "'...: want 1 to 4096 bytes\r\n"},
			},
		},
		"a cluster": {
			func(_ context.Context, q store.Query) (all []store.NodeCounts) {
				for _, ks := range cluster {
					all = append(all, q.Answer(ks, noon+60*second))
				}
				return append(all, store.NodeCounts{Node: "n3", Err: errors.New("it cannot be reached")})
			},
			[][2]string{
				// What the first node has refused a minute ago counts half.
				{"TOP DENIED", "*2\r\n" + row("jobs:k", 2+5+2) + row(missing, 0)},
				{"STATS", pairs(2) + bulk("jobs") + pairs(8) + counts(7, 10, 0, 0, 0, 7, 3, 0) + bulk(missing) + pairs(8) + counts(0, 0, 0, 0, 0, 0, 0, 0)},
				{"STATS jobs", pairs(9) + counts(7, 10, 0, 0, 0, 7, 3, 0) + bulk(missing) + ":0\r\n"},
				{"REFUSALS jobs:k", fmt.Sprintf("*3\r\n:%d\r\n*2\r\n", noon/second-240) + minute(noon+60*second, 7, 60_000) + minute(noon, 3, 60_000) + "*1\r\n" + bulk(missing)},
				{"REFUSALS jobs:k count 1", fmt.Sprintf("*3\r\n:%d\r\n*1\r\n", noon/second+60) + minute(noon+60*second, 7, 60_000) + "*1\r\n" + bulk(missing)},
				{"REFUSALS FIND JOBS", fmt.Sprintf("*3\r\n:%d\r\n*1\r\n", noon/second-240) + found("jobs:k", noon+60*second, 7, 60_000) + "*1\r\n" + bulk(missing)},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer()
			s.AskNodes = c.ask
			var steps []step
			for _, c := range c.steps {
				steps = append(steps, step{c[0], inProto(c[1], 0), inProto(c[1], 1)})
			}
			runSteps(t, s, steps)
		})
	}
}

// inProto chooses from each {RESP2|RESP3}.
func inProto(reply string, which int) string {
	for {
		before, rest, found := strings.Cut(reply, "{")
		if !found {
			return reply
		}
		choice, after, _ := strings.Cut(rest, "}")
		reply = before + strings.Split(choice, "|")[which] + after
	}
}
