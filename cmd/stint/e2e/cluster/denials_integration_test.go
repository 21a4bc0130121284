//go:build integration && unix

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// denialSteps are pipelines, with the number of their commands that are plain denials. All keys are in one slot, so after the
// first denial each check is probed.
var denialSteps = []struct {
	pipeline string
	stale    int64
}{
	{"POLICY SET p token-bucket 1 1/h; POLICY SET q fixed-window 5 1d; POLICY SET s token-bucket 1 1/h SHADOW", 0},
	{"POLICY SET b token-bucket 1 1/h BAN 3 1m 1h; POLICY SET c concurrency 1 1h", 0},
	{"THROTTLE {x}t 1 1/h; LEAK {x}l 1 1/h; CL.THROTTLE {x}cl 0 1 3600; WINDOW {x}f 1 1d FIXED; WINDOW {x}w 1 1d; WINDOW {x}g 1 1d LOG; ACQUIRE {x}a 1 1h ID x", 0},
	{"LIMIT p {x}k; LIMIT s {x}k; LIMIT b {x}k; LIMIT c {x}k ID x; LIMIT token-bucket:1:1/h {x}k; OVERRIDE SET p {x}bad BLOCK; OVERRIDE SET p {x}good OPEN", 0},

	{"THROTTLE {x}t 1 1/h PEEK", 0}, // it leaves no hint
	{"THROTTLE {x}t 1 1/h", 0},      // the first denial does
	{"THROTTLE {x}t 1 1/h", 1},
	{"THROTTLE {x}t 1 1/h 1 ATMOST; LEAK {x}l 1 1/h; LEAK {x}l 1 1/h MAXWAIT 1s; CL.THROTTLE {x}cl 0 1 3600", 4},
	{"WINDOW {x}f 1 1d FIXED; WINDOW {x}w 1 1d; WINDOW {x}g 1 1d LOG", 3},
	{"LIMIT p {x}k; LIMIT p {x}bad; LIMIT token-bucket:1:1/h {x}k; LIMITALL q {x}k 1 p {x}k 1", 4},

	{"THROTTLE {x}t 1 1/h PEEK", 0},
	{"LIMIT p {x}k PEEK", 0},
	{"THROTTLE {x}t 1 1/h 0", 0},
	{"LIMIT p {x}bad 0", 0},
	{"LIMITALL p {x}k 0 q {x}k 0", 0},
	{"THROTTLE {x}debt 1 1/h 3 FORCE", 0},
	{"THROTTLE {x}debt 1 1/h 0", 0},
	{"THROTTLE {x}t 1 1/h ID r", 0},
	{"LIMIT p {x}k ID r", 0},
	{"LIMITALL p {x}k 1 q {x}k 1 ID r", 0},
	{"ACQUIRE {x}a 1 1h", 0},
	{"LIMIT c {x}k", 0},
	{"LIMIT s {x}k", 0},
	{"LIMIT p {x}k SHADOW", 0},
	{"LIMITALL s {x}k 1 q {x}k 0", 0},
	{"LIMIT p {x}good", 0},
	{"LIMIT b {x}k", 0},
	{"LIMITALL p {x}k 1 b {x}other 1", 0},
	{"LIMITALL b {x}k 1", 0},
	{"LIMIT b {x}k", 0}, // the ban begins
	{"LIMIT b {x}k", 0},
	{"EVAL return(redis.call('THROTTLE',KEYS[1],1,'1/h')) 1 {x}t", 0},
	{"MULTI; THROTTLE {x}t 1 1/h; EXEC", 0},
	{"THROTTLE {x}t 1 1/h 2", 1}, // above the capacity
	{"THROTTLE {x}t 1 1/2h", 0},  // the denial stores the limit
	{"THROTTLE {x}t 1 1/2h", 1},  // and the next one does not
	{"THROTTLE {x}t 1 1/h", 0},   // callers disagree, which must be noticed once
	{"THROTTLE {x}t 1 1/2h", 0},
	{"THROTTLE {x}t 1 1/h", 0},
	{"THROTTLE {x}f 1 1/h", 0},        // WRONGTYPE
	{"THROTTLE {x}t 1 1/h x", 0},      // a syntax error
	{"LIMIT p {x}k; LIMIT q {x}k", 0}, // the denial is tried, and must count once

	{"DEL {x}t; THROTTLE {x}t 1 1/h", 0},
	{"REFUND {x}t 1; THROTTLE {x}t 1 1/h", 0},
	{"THROTTLE {x}t 1 1/h; DEL {x}t; THROTTLE {x}t 1 1/h", 0},
	{"DEL {x}t; PING; THROTTLE {x}t 1 1/h; PING; THROTTLE {x}t 1 1/h", 1},
	{"DEL {x}t", 0},
	{"THROTTLE {x}t 1 1/h", 0},
	{"OVERRIDE DEL p {x}bad BLOCK", 0},
	{"LIMIT p {x}bad", 0},
	{"LIMIT q {x}k 5", 1},
	{"POLICY SET q fixed-window 6 1d", 0},
	{"LIMIT q {x}k 5", 0},
}

// TestStaleDenialsChangeNoReplyAndNoCount runs the same commands with and without the option, at the same times.
func TestStaleDenialsChangeNoReplyAndNoCount(t *testing.T) {
	transcript := func(t *testing.T, option, forwarded bool) (lines []string) {
		simulate(t, func(t *testing.T, b *testbed) {
			frozen := time.Now().Add(time.Hour).UnixNano()
			c := b.startCluster(3, func(_ int, n *node) { n.Config.Raft.StaleDenials, n.Config.DebugClock = option, &frozen })
			leader := c.nodes.AwaitLeader()
			via := leader
			if forwarded {
				via = c.nodes.Without(leader)[0]
			}
			if shown := via.Info("INFO", "cluster").Int("raft_stale_denials_enabled"); (shown == 1) != option {
				t.Errorf("INFO shows %d with the option %t", shown, option)
			}
			for i, step := range denialSteps {
				// TOP is exact only up to 32 decisions of a stripe in 100 ms, and which keys share a stripe is random.
				c.clock(frozen + int64(i)*int64(100*time.Millisecond))
				before := staleDenials(leader)
				lines = append(lines, step.pipeline+": "+b.pipe(via, step.pipeline))
				if got := staleDenials(leader) - before; (option && got != step.stale) || (!option && got != 0) {
					t.Errorf("%s: %d stale denials with the option %t", lines[len(lines)-1], got, option)
				}
			}
			lines = append(lines, b.pipe(leader, "TOP DENIED; REFUSALS {x}t; REFUSALS p:{x}k; STATS"))
			info := leader.Info("INFO", "everything")
			for name, value := range info {
				if strings.HasPrefix(name, "decisions") {
					lines = append(lines, name+":"+value)
				}
			}
			slices.Sort(lines[len(denialSteps)+1:])
		})
		return lines
	}
	want := transcript(t, false, false)
	for _, forwarded := range []bool{false, true} {
		for i, got := range transcript(t, true, forwarded) {
			if got != want[i] {
				t.Errorf("forwarded %t:\n got %s\nwant %s", forwarded, got, want[i])
			}
		}
	}
}

func TestEachShardsLeaderGivesStaleDenials(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1, 1}, func(shard int, n *node) { n.Config.Raft.StaleDenials = shard != 3 })
		via := s.nodes[0]
		s.finish(via, rebalance)
		check := func(key int) string { return b.pipe(via, fmt.Sprint("THROTTLE k", key, " 1 1/h")) }
		for key := range 30 {
			if first, _, third := check(key), check(key), check(key); !strings.HasPrefix(first, "[[1 ") || !strings.HasPrefix(third, "[[0 ") {
				t.Errorf("key %d: %s, then %s", key, first, third)
			}
		}
		if own, other, without := staleDenials(s.nodes[0]), staleDenials(s.nodes[1]), staleDenials(s.nodes[2]); own == 0 || other == 0 || without != 0 {
			t.Errorf("the shards count %d, %d and %d stale denials", own, other, without)
		}
		// The keys are reset on their new shard. Their old one must not deny them.
		s.finish(via, removal(2))
		for key := range 30 {
			via.Must("DEL", fmt.Sprint("k", key))
			if got := b.pipe(s.nodes[1], fmt.Sprint("THROTTLE k", key, " 1 1/h")); !strings.HasPrefix(got, "[[1 ") {
				t.Errorf("key %d after a move and a reset: %s", key, got)
			}
		}
	})
}
