//go:build integration

package cluster

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine/store"
)

func TestAMinorityNeverDeposesTheLeader(t *testing.T) {
	for name, fault := range map[string]func(s *sim, leader, follower int){
		"cut from the leader": func(s *sim, l, f int) { s.link(l, f, false) },
		"cut and refused":     func(s *sim, l, f int) { s.link(l, f, false); s.refuse(f, l) },
		"refused":             func(s *sim, l, f int) { s.refuse(f, l) },
		"not reached":         func(s *sim, l, f int) { s.trans[l].Disconnect(s.addr(f)) },
		"crashed":             func(s *sim, _, f int) { s.crash(f) },
		"all connections reset": func(s *sim, l, _ int) {
			for _, n := range s.nodes {
				n.failover.Suspect(string(s.nodes[l].id))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSims(t, 1, func(t *testing.T, s *sim, leader int) {
				term := s.node(leader).raft.CurrentTerm()
				for i := range len(s.nodes) / 2 {
					fault(s, leader, s.after(leader+i))
				}
				time.Sleep(8 * time.Second)
				s.refused.Clear()
				for i := range s.nodes {
					s.connect(i)
				}
				time.Sleep(3 * time.Second)
				for _, n := range s.nodes {
					if got, o := do(n.Group, "take k 1"); o != store.Decided || n.raft.CurrentTerm() != term {
						t.Errorf("%s: %q after %d elections", n.name, got, n.raft.CurrentTerm()-term)
					}
				}
			})
		})
	}
}

func TestAReturningNodeCatchesUpAtOnce(t *testing.T) {
	for name, snapshot := range map[string]bool{"from the log": false, "from a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, 3, 0, func(_ int, c *Config) {
					if snapshot {
						c.SnapshotBytes = 4 << 10
					}
				})
				defer s.stop()
				leader := s.leader()
				away := s.after(leader)
				s.halt(away)
				for range 1500 {
					do(s.node(leader), "take k 1")
					time.Sleep(10 * time.Millisecond)
				}
				want := s.node(leader).state.Index()
				s.start(away)
				soon(t, 300*time.Millisecond, "it is ready", func() bool { return isReady(s.node(away)) })
				if has := s.node(away).state.Index(); has < want {
					t.Errorf("ready at entry %d of %d", has, want)
				}
			})
		})
	}
}

type slowAppends struct{ LogStore }

func (slowAppends) Store() string { return "wal" }

func (l slowAppends) StoreLogs(entries []*raft.Log) error {
	time.Sleep(200 * time.Millisecond)
	return l.LogStore.StoreLogs(entries)
}

func TestEveryNodeKnowsWhoIsCatchingUp(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		leader := s.leader()
		away := s.after(leader)
		s.halt(away)
		for range 16 * maxAppendEntries {
			do(s.node(leader), "take k 1")
		}
		conf := s.nodes[away].conf
		s.nodes[away].conf = func(c *Config) { conf(c); c.Log = slowAppends{c.Log} }
		s.start(away)
		time.Sleep(time.Second)
		status := s.node(away).Status()
		if ok, why := status.Ready(); ok || !status.Serving || !strings.Contains(why, "catching up") {
			t.Errorf("at entry %d: ready %v, serving %v, %q", status.LastIndex, ok, status.Serving, why)
		}
		for _, want := range []bool{true, false} {
			for by := range s.nodes {
				if got := s.seen(by, away).CatchingUp; got != want || (by != away && !isReady(s.node(by))) {
					t.Errorf("n%d says catching up %v, want %v; ready itself %v", by, got, want, isReady(s.node(by)))
				}
			}
			time.Sleep(4 * time.Second)
		}
	})
}
