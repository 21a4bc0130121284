package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// inSim runs f with three nodes that have decided something, in virtual time.
func inSim(t *testing.T, f func(t *testing.T, s *sim)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		if got, o := do(s.node(s.leader()), "take k 1"); o != store.Decided {
			t.Fatal(got)
		}
		f(t, s)
	})
}

// seen is what a node says of another one.
func (s *sim) seen(by, of int) (v store.ClusterNode) {
	for _, v := range s.node(by).Status().Nodes {
		if v.NodeID == s.nodes[of].name {
			return v
		}
	}
	return v
}

// soon waits in virtual time until f is true.
func soon(t *testing.T, d time.Duration, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(d); !f(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("after %v still not: %s", d, what)
		}
	}
}

// TestEveryNodeKnowsWhoIsAlive: a follower says what the leader knows, and never that
// a node is dead which is not.
func TestEveryNodeKnowsWhoIsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, func(i int, c *Config) { c.Clients = []string{fmt.Sprint("client", i)} })
		defer s.stop()
		look := func(dead int) (known bool) {
			known = true
			for by := range 3 {
				for of := range 3 {
					if by == dead || by == of {
						continue
					}
					v := s.seen(by, of)
					if v.Contact >= 0 && !v.Alive && of != dead {
						t.Fatalf("node %d says that node %d is dead", by, of)
					}
					known = known && v.Contact >= 0 && v.Alive == (of != dead) && len(v.Clients) == 1
				}
			}
			return known
		}
		for by := s.leader(); !s.node((by + 1) % 3).Serving(); time.Sleep(time.Millisecond) {
			look(-1)
		}
		soon(t, 500*time.Millisecond, "all nodes know all others and their clients", func() bool { return look(-1) })
		for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if !look(-1) {
				t.Fatal("what was known is no longer known")
			}
		}
		dead := (s.leader() + 1) % 3
		s.halt(dead)
		soon(t, 5*time.Second, "all nodes know who is dead", func() bool { return look(dead) })
		s.start(dead)
	})
}

// TestAReplacedNodeIsMissedUntilItVotes looks at every moment at what the others say
// of a node that loses its folder and starts again at once. Whoever replaces one node
// after the other goes by that.
func TestAReplacedNodeIsMissedUntilItVotes(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		for _, leads := range []bool{false, true} {
			lost := s.leader()
			if !leads {
				lost = (lost + 1) % 3
			}
			counts := func() bool {
				for _, by := range []int{(lost + 1) % 3, (lost + 2) % 3} {
					if v := s.seen(by, lost); v.Voter && v.Alive {
						return true
					}
				}
				return false
			}
			s.halt(lost)
			synctest.Wait() // a new leader may still be reading the node's last answer
			begun := time.Now()
			soon(t, 500*time.Millisecond, "the others miss it", func() bool { return !counts() })
			s.wipe(lost)
			s.start(lost)
			soon(t, 30*time.Second, "it counts again", counts)
			if took := time.Since(begun); took < promoteAfter {
				t.Errorf("it counts after %v", took)
			}
			soon(t, time.Second, "it knows that it votes, and all nodes are there", func() bool {
				return s.seen(lost, lost).Voter && len(s.node(lost).Status().Nodes) == 3
			})
		}
	})
}

// TestANodeIsMissedBetweenLeavingAndComing stops a replacement half way.
func TestANodeIsMissedBetweenLeavingAndComing(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		l := s.leader()
		lost := (l + 1) % 3
		s.halt(lost)
		old, err := s.node(l).findMember(s.nodes[lost].name)
		if err != nil {
			t.Fatal(err)
		}
		soon(t, 5*time.Second, "it is taken for dead", func() bool { return s.node(l).isUnresponsive(old.ID) })
		if err := s.node(l).removeWipedNode(t.Context(), old, state.Member{}); err != nil {
			t.Fatal(err)
		}
		// The leader ends here; the next one has never heard of a replacement.
		s.restart(l)
		time.Sleep(20 * time.Second)
		for _, by := range []int{l, (l + 2) % 3} {
			if v := s.seen(by, lost); v.NodeID == "" || v.Voter || v.Held {
				t.Errorf("node %d says of the node that is missing: %+v", by, v)
			}
		}
		if err := s.node(l).Remove(s.nodes[lost].name); err != nil {
			t.Error(err)
		}
		soon(t, time.Second, "it is forgotten", func() bool { return s.seen(l, lost).NodeID == "" })
		s.wipe(lost)
		s.start(lost)
	})
}

// TestADemotedNodeThatIsReplacedGetsNoVote until an operator gives it one.
func TestADemotedNodeThatIsReplacedGetsNoVote(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		l := s.leader()
		i := (l + 1) % 3
		if err := s.node(l).Demote(s.nodes[i].name); err != nil {
			t.Fatal(err)
		}
		s.halt(i)
		s.wipe(i)
		s.start(i)
		soon(t, 10*time.Second, "it is taken in", func() bool { return s.node(i).Serving() })
		time.Sleep(2 * promoteAfter)
		if v := s.seen(l, i); v.Voter || !v.Held || !v.Alive {
			t.Errorf("it is %+v", v)
		}
	})
}

// TestTwoNewNodesWithOneNameAreNotBothTakenIn at the same moment.
func TestTwoNewNodesWithOneNameAreNotBothTakenIn(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		l := s.node(s.leader())
		answers := make(chan error)
		for _, id := range []string{"new.1", "new.2"} {
			r := joinRequest{ID: id, Node: "new", Addr: "sim9" + id, Level: formatLevel()}
			go func() { answers <- l.addNode(t.Context(), r) }()
		}
		if a, b := <-answers, <-answers; (a == nil) == (b == nil) {
			t.Errorf("they are told %v, and %v", a, b)
		}
	})
}

// TestALeaderThatIsGoneSpoilsNoNews: a report to it may fail when another one leads.
func TestALeaderThatIsGoneSpoilsNoNews(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		n := s.node(s.leader()) // which hears no news itself
		for _, leader := range []raft.ServerID{"new", "gone"} {
			n.lastReportReply.Store(&leaderReply{leader: leader})
			n.reportToLeader(leaderRoute{peer: "gone", addr: "sim9"})
			time.Sleep(5 * time.Millisecond)
			if kept := n.lastReportReply.Load() != nil; kept != (leader == "new") {
				t.Errorf("what the %s leader has said is kept: %v", leader, kept)
			}
		}
	})
}

// TestNoChangeTakesTheMajority asks for changes after which too few voters are alive.
func TestNoChangeTakesTheMajority(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		l := s.leader()
		alive, dead := s.nodes[(l+1)%3].name, (l+2)%3
		s.halt(dead)
		soon(t, 500*time.Millisecond, "it is missed", func() bool { return !s.seen(l, dead).Alive })
		for _, name := range []string{alive, s.nodes[l].name} {
			for what, change := range map[string]func(string) error{"remove": s.node(l).Remove, "demote": s.node(l).Demote} {
				if err := change(name); err == nil || !strings.Contains(err.Error(), "no majority") {
					t.Errorf("%s %s while another node is dead: %v", what, name, err)
				}
			}
		}
		if err := s.node(l).Remove(s.nodes[dead].name); err != nil {
			t.Error(err)
		}
		if got, o := do(s.node(l), "take k 1"); o != store.Decided {
			t.Errorf("%q (%v)", got, o)
		}
		s.start(dead)
	})
}

// TestARemovedNodeIsToldSo and can be taken in again, whether it was stopped, ran or led.
func TestARemovedNodeIsToldSo(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		for _, how := range []string{"stopped", "runs", "leads"} {
			l := s.leader()
			i := (l + 1) % 3
			if how == "leads" {
				i = l
			}
			name := s.nodes[i].name
			if how == "stopped" {
				s.halt(i)
			}
			if err := s.node(l).Remove(name); err != nil {
				t.Fatalf("%s: %v", how, err)
			}
			if how == "stopped" {
				s.start(i)
			}
			soon(t, 15*time.Second, how+": it says why it has no leader", func() bool {
				return strings.Contains(s.node(i).Status().Why, "removed from the cluster: to add it again, send RAFT SERVER ADD "+name)
			})
			if got, o := do(s.node(i), "peek k"); o != store.NotApplied || !strings.Contains(got, "removed from the cluster") {
				t.Errorf("%s: its clients are told %q (%v)", how, got, o)
			}
			l = s.leader()
			if err := s.node(l).Add(name, string(s.addr(i))); err != nil {
				t.Fatalf("%s: %v", how, err)
			}
			soon(t, 30*time.Second, how+": it votes again", func() bool { return s.seen(l, i).Voter && s.node(i).Serving() })
			if n := len(s.node(l).Status().Nodes); n != 3 {
				t.Errorf("%s: there are %d nodes", how, n)
			}
		}
	})
}

// TestANodeWithoutALeaderSaysWhoIsMissing to its status, clients and operators, also while it
// waits to be taken in.
func TestANodeWithoutALeaderSaysWhoIsMissing(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.halt(1)
		s.halt(2)
		says := func(i int, words ...string) {
			t.Helper()
			soon(t, 30*time.Second, fmt.Sprint("node ", i, " says ", words), func() bool {
				got, _ := do(s.node(i), "peek k")
				return !slices.ContainsFunc(words, func(w string) bool {
					return !strings.Contains(s.node(i).Status().Why, w) || !strings.Contains(got, w)
				})
			})
		}
		says(0, "2 of 3", s.nodes[1].name+" at "+string(s.addr(1)), s.nodes[2].name+" at "+string(s.addr(2)))
		_, backup := s.node(0).Backup()
		for _, err := range []error{backup, s.node(0).Remove(s.nodes[1].name)} {
			if err == nil || !strings.Contains(err.Error(), "2 of 3") {
				t.Error(err)
			}
		}
		s.wipe(1)
		s.start(1)
		says(1, "not yet part of a cluster", "no leader")
		says(0, "2 of 3", s.nodes[1].name)
		s.start(2)
		soon(t, 60*time.Second, "all is well again", func() bool { return s.node(0).Serving() && s.node(1).Serving() && s.seen(0, 1).Voter })
	})
}
