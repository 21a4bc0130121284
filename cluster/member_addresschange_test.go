package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/store"
)

// TestAMemberComesBackAtAnotherAddress by itself, whether it led before or not.
func TestAMemberComesBackAtAnotherAddress(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		for _, i := range []int{s.leader(), (s.leader() + 1) % 3} {
			s.halt(i)
			s.leader()
			s.move(i)
			s.start(i)
			soon(t, 30*time.Second, "all nodes have its new address, and it votes and is alive", func() bool {
				for by := range 3 {
					if v := s.seen(by, i); v.Addr != string(s.addr(i)) || !v.Voter || !v.Alive {
						return false
					}
				}
				return s.node(i).Serving()
			})
		}
		if got, o := do(s.node(0), "peek k"); o != store.Decided || got != "999999;" {
			t.Errorf("%q (%v)", got, o)
		}
	})
}

// TestAnOperatorMovesAMember before it has found the cluster by itself.
func TestAnOperatorMovesAMember(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		l := s.leader()
		i := (l + 1) % 3
		s.halt(i)
		s.move(i)
		s.start(i)
		time.Sleep(3 * time.Second)
		if s.node(i).Serving() {
			t.Fatal("it was found: this proves nothing")
		}
		if err := s.node(l).Add(s.nodes[i].name, string(s.addr(i))); err != nil {
			t.Fatal(err)
		}
		if v := s.seen(l, i); v.Addr != string(s.addr(i)) || !v.Voter {
			t.Errorf("it is %+v", v)
		}
		soon(t, 2*time.Second, "it has a leader", s.node(i).Serving)
	})
}

// TestACopiedFolderIsNotLetIn: two nodes with one ID would vote twice.
func TestACopiedFolderIsNotLetIn(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		l := s.leader()
		i := (l + 1) % 3
		twin := s.copy(i)
		for _, try := range []func() string{
			func() string { time.Sleep(10 * time.Second); return s.node(twin).Status().Why },
			func() string { return fmt.Sprint(s.node(l).Add(s.nodes[i].name, string(s.addr(twin)))) },
		} {
			if why := try(); !strings.Contains(why, "run only one copy") {
				t.Errorf("of the copy is said: %s", why)
			}
			if v := s.seen(l, i); v.Addr != string(s.addr(i)) || !v.Alive || s.node(twin).Serving() {
				t.Errorf("the copy was let in: %+v", v)
			}
		}
		// Where nobody leads, the copy is not asked for its vote in place of the member.
		s.node(l).cfg.Port.Join = []string{string(s.addr(twin))}
		s.node(l).rediscoverPeers()
		if at := s.node(l).addressOf(raft.Server{ID: s.node(i).id, Address: s.addr(i)}); at != string(s.addr(i)) {
			t.Errorf("the member is taken to be at %s", at)
		}
		// A member that is busy with a large snapshot does not answer Raft.
		s.trans[l].Disconnect(s.addr(i))
		soon(t, 5*time.Second, "the member is silent", func() bool { return s.node(l).isUnresponsive(s.node(i).id) })
		if err := s.node(l).Add(s.nodes[i].name, string(s.addr(twin))); err == nil {
			t.Error("the copy is let in while the member is alive, but silent")
		}
	})
}

// TestAMoveDoesNotUndoARemoval removes a node while the leader looks for it at another
// address.
func TestAMoveDoesNotUndoARemoval(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		l := s.leader()
		i := (l + 1) % 3
		s.halt(i)
		s.move(i)
		s.start(i)
		soon(t, 5*time.Second, "it is silent", func() bool { return s.node(l).isUnresponsive(s.node(i).id) })
		moved := make(chan error, 1)
		go func() { moved <- s.node(l).Add(s.nodes[i].name, string(s.addr(i))) }()
		time.Sleep(3 * time.Millisecond) // of the 4 that it takes to ask the node twice
		if err := s.node(l).Remove(s.nodes[i].name); err != nil {
			t.Fatal(err)
		}
		if err := <-moved; err == nil {
			t.Error("a node that was removed has moved")
		}
		if v := s.seen(l, i); v.NodeID != "" {
			t.Errorf("it is back: %+v", v)
		}
	})
}
