//go:build unix

package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestChecksBehindThoseOfALostShardAreAnswered: the Python and Node packages pipeline the checks of all their callers,
// and may fail open. So the errors of some must not reach the others, wherever the server splits the pipeline.
func TestChecksBehindThoseOfALostShardAreAnswered(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		f := b.newFronts("error", "closed")
		s := b.startShards([]int{1, 1}, f.serve)
		entry := s.shard(1).nodes[0]
		for _, mode := range []string{"error", "closed"} {
			entry.Must("POLICY", "SET", mode, "sliding-log", "1", "1h", "FAIL", mode)
		}
		s.finish(entry, rebalance)
		spent := s.tagOn(entry, 1)
		gone := s.tagOn(entry, 2)
		sidecar := f.sidecar(entry)
		entry.Must("LIMIT", "error", spent)
		s.shard(2).nodes[0].Kill()
		s.Eventually("the shard is known to be down", func() bool {
			_, err := entry.Do("INCR", gone+"probe")
			return harness.OutcomeOf(err) == harness.NotApplied
		})

		failing := []string{"CHECK", "error", gone + "a", "1", "error", gone + "b", "1", "ID", "x"}
		heads := map[string][][]string{
			"one check":                {failing},
			"more than one read":       slices.Repeat([][]string{failing}, 400),
			"a cancellation":           {failing, {"SETTLE", "error:" + gone + "a", "x", "0"}},
			"a command of the session": {failing, {"PING"}},
		}
		tail := [][]string{{"CHECK", "error", spent, "1"}, {"CHECK", "closed", gone, "1"}}
		for _, n := range []*node{entry, sidecar} {
			for name, head := range heads {
				w := s.connect(n)
				replies, _, err := exchange(w, patience, slices.Concat(head, tail)...)
				w.Close()
				if len(replies) != len(head)+len(tail) {
					t.Errorf("%s, behind %s: only %d replies: %v", n.Name, name, len(replies), err)
					continue
				}
				// CLUSTERDOWN would promise that nothing of the pipeline has run.
				if outcomeOf(replies[0]) != harness.Unknown {
					t.Errorf("%s, %s: the first reply is %v, want INDETERMINATE", n.Name, name, replies[0])
				}
				for i, want := range []int64{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
					reply := replies[len(head)+i]
					if fields, _ := reply.([]any); len(fields) == 0 || fields[0] != want {
						t.Errorf("%s, behind %s: %v got %v, want the status %d", n.Name, name, tail[i], reply, want)
					}
				}
			}
		}
	})
}

// Clients keep an outage for each shard that an error names, so an error must never name another request's shard.
func TestEachErrorOfAPipelineNamesItsOwnShard(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		f := b.newFronts("error")
		s := b.startShards([]int{1, 3, 1}, f.serve)
		first, survivor := s.shard(1).nodes[0], s.shard(2).nodes[0]
		first.Must("POLICY", "SET", "error", "sliding-log", "1", "1h")
		s.finish(first, rebalance)
		shards := []int{2, 3, 2}
		var checks [][]string
		for _, id := range shards {
			checks = append(checks, []string{"CHECK", "error", s.tagOn(first, id), "1"})
		}
		sidecar := f.sidecar(first)
		for _, n := range slices.Concat(s.shard(2).nodes[1:], s.shard(3).nodes) {
			n.Kill()
		}
		for range 20 { // from the first lost replies until both shards are known to be down
			for _, n := range []*node{first, survivor, sidecar} {
				w := s.connect(n)
				replies, _, err := exchange(w, patience, checks...)
				w.Close()
				if len(replies) != len(checks) {
					t.Fatalf("%s: only %d replies: %v", n.Name, len(replies), err)
				}
				for i, reply := range replies {
					_, shard, isPartial := strings.Cut(fmt.Sprint(reply), "only some keys are affected: ")
					timedOut := n == sidecar && !isPartial // a sidecar may stop waiting before its upstream does
					if !timedOut && !strings.HasPrefix(shard, fmt.Sprint("shard ", shards[i])) {
						t.Fatalf("%s: a key of shard %d got %v", n.Name, shards[i], reply)
					}
				}
			}
			time.Sleep(500 * time.Millisecond) // virtual
		}
	})
}

// A leader that has restarted has no report from a shard that is down, and so does not know its format level.
func TestAShardThatIsDownHoldsNoFeatureBack(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		first, second := s.shard(1).nodes[0], s.shard(2).nodes[0]
		second.Stop()
		first.Stop()
		first.Start()
		s.shard(1).nodes.AwaitLeader()
		_, err := first.Do("POLICY", "SET", "q", "calendar-window", "0", "month", "HISTORY", "3", "TIER", "pro", "100")
		if !strings.Contains(fmt.Sprint(err), "the first shard has made the change") {
			t.Fatalf("the reply is %v, want that of any edit that a shard has yet to get", err)
		}

		second.Start()
		s.finish(first, rebalance)
		key := s.tagOn(first, 2)
		if reply := second.Must("LIMIT", "q@pro", key, "7").([]any); reply[0] != int64(1) || reply[2] != int64(93) {
			t.Errorf("the shard decides %v", reply)
		}
	})
}
