//go:build integration && unix

package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/engine/slot"
)

// TestQuorumRecoveryLeavesEachSlotOneOwner recovers a shard from a node that has missed a whole move.
func TestQuorumRecoveryLeavesEachSlotOneOwner(t *testing.T) {
	for _, c := range []struct {
		name           string
		forgets        int
		source, target int
	}{
		{"first-shard-gave", 1, 1, 2}, {"other-shard-took", 2, 1, 2}, {"first-shard-took", 1, 3, 1}, {"other-shard-gave", 2, 2, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				sizes := []int{1, 1, 1}
				sizes[c.forgets-1] = 3
				s := b.startShards(sizes, nil)
				forgetful, forgotten := s.shard(c.forgets), rebalance
				via := forgetful.nodes[0]
				if c.source != 1 {
					s.finish(via, rebalance)
					forgotten = removal(c.source)
				}
				keys := spread()
				countEverywhere(t, s.nodes[:1], keys)
				s.checkOneOwnerEach(s.nodes)
				before := s.owners(via)
				forgetful.converged()
				survivor := forgetful.nodes[2]
				id := membersOf(via)[survivor.Name]["id"]
				survivor.Stop()
				s.finish(via, forgotten)
				countEverywhere(t, []*node{via}, keys)
				s.checkOneOwnerEach([]*node{via})
				after := s.owners(via)

				for _, n := range forgetful.nodes.Without(survivor) {
					n.Kill()
				}
				text, _ := json.Marshal([]map[string]any{{"id": id, "address": survivor.Config.Raft.Advertise}})
				if err := os.WriteFile(filepath.Join(survivor.Config.Dir, "RECOVER-LOST-QUORUM.json"), text, 0o600); err != nil {
					t.Fatal(err)
				}
				survivor.Start()
				var nodes []*node
				for id, shard := range s.shards {
					if id+1 != c.source || c.source == 1 || c.source == c.forgets {
						nodes = append(nodes, shard.nodes[len(shard.nodes)-1])
					}
				}

				// From its first reply on, the survivor must not serve what it has given away.
				moved := 0
				for _, key := range keys {
					n := slot.Of([]byte(key))
					want := []int64{2}
					if after[n] == c.forgets { // its last write is forgotten, or the whole key
						want = []int64{0, 1}
						if before[n] == c.forgets {
							want = want[1:]
						}
					}
					if before[n] == c.source && after[n] == c.target {
						moved++
					}
					if got, _ := whole(survivor.Must("GET", key)); !slices.Contains(want, got) {
						t.Errorf("%s, moved from shard %d to %d, is %d, want one of %v", key, before[n], after[n], got, want)
					}
				}
				if moved == 0 {
					t.Fatal("no key has moved: this proves nothing")
				}
				s.checkOneOwnerEach(nodes)
				countEverywhere(t, nodes, keys)
			})
		})
	}
}

// TestALostShardAffectsOnlyItsKeys kills one of two shards. Its keys follow their failure modes on every front end,
// and a limit on the other shard is charged and enforced, also in the same request.
func TestALostShardAffectsOnlyItsKeys(t *testing.T) {
	const a, d, e = allowed, denied, undecided
	// The limit "live" allows 3. The others allow 4, of which each of two nodes, or of two sidecars, has half in mode local.
	rows := []struct {
		mode        string
		alone, both []verdict
		used        int64 // of the live limit, after both
	}{
		{"open", []verdict{a, a, a, a, a}, []verdict{a, a, a, d, d}, 3},
		{"local", []verdict{a, a, d}, []verdict{a, a, d, d}, 2},
		{"closed", []verdict{d}, []verdict{d, d}, 0},
		{"error", []verdict{e}, []verdict{e, e}, 0},
	}
	for lost, live := range map[int]int{1: 2, 2: 1} {
		t.Run(fmt.Sprint("shard-", lost), func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				f := b.newFronts("live", "open", "local", "closed", "error")
				s := b.startShards([]int{1, 1}, f.serve)
				entry := s.shard(live).nodes[0]
				entry.Must("POLICY", "SET", "live", "sliding-log", "3", "1h")
				for _, r := range rows {
					entry.Must("POLICY", "SET", r.mode, "sliding-log", "4", "1h", "FAIL", r.mode)
				}
				s.finish(entry, rebalance)
				here, gone := s.tagOn(entry, live), s.tagOn(entry, lost)
				entries := map[string][]front{"node": f.of(entry), "sidecar": f.of(f.sidecar(entry))}
				entry.Must("SET", gone+"kept", "1")
				s.shard(lost).nodes[0].Kill()
				// A request on a connection that has just broken has an unknown outcome.
				s.Eventually("the shard is known to be down", func() bool {
					_, err := entry.Do("INCR", gone+"probe")
					return harness.OutcomeOf(err) == harness.NotApplied
				})

				var all sync.WaitGroup
				for via, fronts := range entries {
					for _, front := range fronts {
						gets := func(want []verdict, request ...charge) {
							var got []verdict
							for range want {
								got = append(got, front.send(request...))
							}
							if !slices.Equal(got, want) {
								t.Errorf("%s of the %s, %v: %v, want %v", front.name, via, request, got, want)
							}
						}
						for _, r := range rows {
							all.Go(func() {
								id := via + "-" + front.name + "-" + r.mode
								gets(r.alone, charge{r.mode, gone + id})
								gets([]verdict{a, a, a, a, d}, charge{r.mode, here + id})

								counted, want := charge{"live", here + id}, r.used
								if front.gateway && r.mode == "error" {
									want = int64(len(r.both)) // the gateway may let them pass
								}
								gets(r.both, charge{r.mode, gone + id + "-both"}, counted)
								if used := front.used(entry, counted); used != want {
									t.Errorf("%s of the %s, mode %s: the live limit has counted %d, want %d", front.name, via, r.mode, used, want)
								}
								gets(append(slices.Repeat([]verdict{a}, int(3-want)), d), counted)
								if front.gateway || r.mode != "error" { // a gateway may fail open, so it must hear of the denial
									gets([]verdict{d}, counted, charge{r.mode, gone + id + "-last"})
								}
							})
						}
					}
				}
				all.Wait()

				w := s.connect(entry)
				defer w.Close()
				replies, _, _ := exchange(w, patience, []string{"INCR", here + "n"}, []string{"INCR", gone + "kept"}, []string{"INCR", here + "n"})
				if len(replies) != 3 || replies[0] != int64(1) || outcomeOf(replies[1]) == harness.Decided || replies[2] != int64(2) {
					t.Errorf("a pipeline with a key of the lost shard in the middle: %v", replies)
				}
				s.repair()
				if got := entry.Must("GET", gone+"kept"); got != "1" {
					t.Errorf("the shard is back with %v, want 1", got)
				}
			})
		})
	}
}

// spread returns keys in slots all over the range.
func spread() (keys []string) {
	for i := range 60 {
		keys = append(keys, fmt.Sprint("key-", i))
	}
	return keys
}

// countEverywhere increments each key through each node, and returns what it was before. A key that two shards
// decide on has two sequences, and one that none decides on has no reply.
func countEverywhere(t *testing.T, nodes []*node, keys []string) (before map[string]int64) {
	t.Helper()
	before = map[string]int64{}
	for _, key := range keys {
		for i, n := range nodes {
			was, _ := whole(n.Must("GET", key))
			if i == 0 {
				before[key] = was
			}
			if want := before[key] + int64(i); was != want {
				t.Fatalf("node %s has %d for %s, want %d", n.Name, was, key, want)
			}
			n.Must("SET", key, fmt.Sprint(was+1))
		}
	}
	return before
}

// checkOneOwnerEach waits until these nodes agree on an owner for every slot, and the shards hold as many.
func (s *sharded) checkOneOwnerEach(nodes []*node) {
	s.T.Helper()
	s.Eventually("the nodes agree on one owner for each slot", func() bool {
		owner, sum := s.owners(nodes[0]), int64(0)
		for _, row := range rowsOf(nodes[0], "SHARDS", "LIST") {
			n, _ := whole(row["slots"])
			sum += n
		}
		return sum == slot.Count && !slices.Contains(owner[:], 0) && !slices.ContainsFunc(nodes, func(n *node) bool { return s.owners(n) != owner })
	})
}

// TestALostShardCanBeRemoved: its slots start empty elsewhere, all others keep their keys, and it decides nothing if
// it comes back.
func TestALostShardCanBeRemoved(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1, 1}, nil)
		first, rest, lost := s.nodes[0], s.nodes[:2], s.nodes[2]
		s.finish(first, rebalance)
		s.checkOneOwnerEach(s.nodes)
		keys, owner := spread(), s.owners(first)
		countEverywhere(t, s.nodes, keys)
		if _, err := first.Do(removal(3, "LOST").command()...); err == nil {
			t.Fatal("a shard that answers is removed as lost")
		}

		lost.Kill()
		s.finish(first, removal(3, "LOST"))
		s.checkOneOwnerEach(rest)
		var emptied string
		for key, got := range countEverywhere(t, rest, keys) {
			want := int64(3)
			if owner[slot.Of([]byte(key))] == 3 {
				want, emptied = 0, key
			}
			if got != want {
				t.Errorf("%s of shard %d is %d, want %d", key, owner[slot.Of([]byte(key))], got, want)
			}
		}

		lost.Start()
		s.Eventually("the removed shard has stopped deciding", func() bool {
			got, err := lost.Do("GET", emptied)
			_, refused := err.(harness.ReplyError)
			return raftInfo(lost)["state"] == "leader" && (refused || got == "2")
		})
		s.checkOneOwnerEach(rest)
		if got := first.Must("GET", emptied); got != "2" {
			t.Errorf("%s is %v after the removed shard has come back, want 2", emptied, got)
		}
	})
}

// used is how much of a limit its shard has counted.
func (f front) used(n *node, c charge) int64 {
	reply := n.Must("LIMIT", c.policy, f.key(c), "0", "PEEK")
	limit, _ := at(1)(reply)
	remaining, _ := at(2)(reply)
	return limit - remaining
}
