package cluster

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

// inSims runs f on settled clusters of three and of five. Raft's timers are random, so it does so a few times.
func inSims(t *testing.T, times int, f func(t *testing.T, s *sim, leader int)) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			for range times {
				synctest.Test(t, func(t *testing.T) {
					s := newSim(t, size, 0, nil)
					defer s.stop()
					s.leader()
					time.Sleep(time.Second)
					f(t, s, s.leader())
				})
			}
		})
	}
}

func (s *sim) after(i int) int { return (i + 1) % len(s.nodes) }

func (s *sim) isolate(i int) {
	for j := range s.nodes {
		if j != i {
			s.link(i, j, false)
		}
	}
}

// refuse has the connections of one node to another break, and new ones be refused.
func (s *sim) refuse(from, to int) {
	s.refused.Store([2]int{from, to}, true)
	if g := s.node(from); g != nil {
		g.failover.Suspect(string(s.nodes[to].id))
	}
}

// crash is what the others see of kill -9.
func (s *sim) crash(i int) {
	s.isolate(i)
	for j := range s.nodes {
		s.refuse(j, i)
	}
}

func TestACrashedLeaderIsReplacedAtOnce(t *testing.T) {
	inSims(t, 5, func(t *testing.T, s *sim, leader int) {
		if len(s.nodes) == 5 {
			s.crash(s.after(s.after(leader)))
		}
		g := s.node(s.after(leader))
		term, begun := g.raft.CurrentTerm(), time.Now()
		s.crash(leader)
		got, _ := do(g, "take k 1")
		if gap := time.Since(begun); got != "1 999999;" || gap > 50*time.Millisecond || g.raft.CurrentTerm() != term+1 {
			t.Errorf("%q after %v and %d elections", got, gap, g.raft.CurrentTerm()-term)
		}
	})
}

func TestASilentLeaderIsReplacedWithinTheElectionTimeout(t *testing.T) {
	inSims(t, 5, func(t *testing.T, s *sim, leader int) {
		g := s.node(s.after(leader))
		term := g.raft.CurrentTerm()
		s.isolate(leader)
		s.frozen.Store(leader, true)
		time.Sleep(460 * time.Millisecond)
		// Sent to the frozen leader, it would have an unknown outcome.
		if got, _ := do(g, "take k 1"); got != "1 999999;" || g.raft.CurrentTerm() != term+1 {
			t.Errorf("%q after %d elections", got, g.raft.CurrentTerm()-term)
		}
	})
}

func TestTheNewestLogStands(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		leader := s.leader()
		// The lower ID would win a tie.
		stale, fresh := min((leader+1)%3, (leader+2)%3), max((leader+1)%3, (leader+2)%3)
		s.link(leader, stale, false)
		do(s.node(leader), "take k 1")
		time.Sleep(time.Millisecond)
		s.crash(leader)
		soon(t, 50*time.Millisecond, "the node with the entry leads", func() bool { return s.node(fresh).term.Load() != 0 })
	})
}

type slowTerms struct{ LogStore }

func (l slowTerms) SetUint64(key []byte, value uint64) error {
	time.Sleep(100 * time.Millisecond)
	return l.LogStore.SetUint64(key, value)
}

// A voter that is storing a candidate's term has no leader, and Raft still reports the old term.
func TestATransferOnSlowDisksIsOneElection(t *testing.T) {
	for _, size := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			s := newSim(t, size, 0, func(_ int, c *Config) { c.Log = slowTerms{c.Log} })
			defer s.stop()
			s.leader()
			time.Sleep(time.Second)
			for range 2 * size {
				leader := s.leader()
				to, term := s.after(leader), s.node(leader).raft.CurrentTerm()
				s.frozen.Store(to, true) // it abstains from polls
				if err := s.node(leader).Transfer(s.nodes[to].name); err != nil {
					t.Fatal(err)
				}
				time.Sleep(500 * time.Millisecond)
				s.frozen.Delete(to)
				time.Sleep(3 * time.Second)
				if now := s.leader(); now != to || s.node(now).raft.CurrentTerm() != term+1 {
					t.Fatalf("%d nodes: n%d leads after %d elections, want n%d after one", size, now, s.node(now).raft.CurrentTerm()-term, to)
				}
			}
		})
	}
}

func isReady(g *Group) bool {
	s := g.Status()
	ok, _ := s.Ready()
	return ok
}

// On real sockets, where pooled connections go stale and a closed port loses replies.
func TestRestartsOfTheLeaderFailNoRequest(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		nodes := newCluster(t, network, 3, func(c *Config) { c.ElectionTimeout, c.DecisionTimeout = 2*time.Second, 20*time.Second })
		var taken atomic.Int64
		for range 4 {
			leader := leaderOf(t, nodes)
			var clients sync.WaitGroup
			var stop atomic.Bool
			for _, n := range nodes {
				testnet.Eventually(t, "all are ready", func() bool { return isReady(n.Group) })
			}
			for i := range 12 {
				if n := nodes[i%3]; n != leader {
					clients.Go(func() {
						for cost := i % 2; !stop.Load(); taken.Add(int64(cost)) {
							if got, o := do(n.Group, []string{"peek k", "take k 1"}[cost]); o != store.Decided {
								t.Errorf("through %s: %s", n.name, got)
								return
							}
						}
					})
				}
			}
			before := taken.Load()
			testnet.Eventually(t, "the load runs", func() bool { return taken.Load() > before+50 })
			leader.stop()
			stop.Store(true)
			clients.Wait()
			leader.start()
		}
		if got, _ := do(leaderOf(t, nodes).Group, "peek k"); got != fmt.Sprint(1_000_000-taken.Load(), ";") {
			t.Errorf("%s left after %d were taken", got, taken.Load())
		}
	})
}
