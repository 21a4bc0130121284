//go:build unix

package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestADeposedLeaderDoesNotReadFromItsPast is the hardest case for a leader that
// has changed nothing and must find out whether it still leads.
func TestADeposedLeaderDoesNotReadFromItsPast(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, firstIsPatient)
		for i := range 5 {
			for _, w := range c.staleRead(i, nil) {
				t.Error(w)
			}
		}
	})
}

// firstIsPatient is an edit that has the first node believe for long that it leads
// when it hears nothing, while the others elect another one soon.
func firstIsPatient(i int, n *node) {
	if i == 0 {
		n.Config.Raft.ElectionTimeout = 20 * electionTimeout
	}
}

// staleRead has the first node lead, holds back the answers to what it sends, cuts
// it off, has the others elect another leader and take units there, and then asks
// the first one. The answers, and they alone, reach it behind that question: they
// were sent before it, and prove nothing about now. guest, if not nil, has no vote:
// it stays reachable all the time, and its answers prove nothing either.
func (c *cluster) staleRead(i int, guest *node) (wrong []string) {
	c.T.Helper()
	on := &subject{key: fmt.Sprintf("stale-%d", i), kind: bucket, capacity: 100, count: 1, period: int64(time.Hour)}
	old := c.nodes[0]
	rest := c.nodes.Without(old, guest)
	c.Eventually("the first node leads", func() bool {
		if c.nodes.Leader() == old {
			return true
		}
		_, _ = old.Do("RAFT", "TRANSFER", old.Name)
		return false
	})
	// If time went on, the old leader would want to store that first.
	c.clock(time.Now().UnixNano())
	w := c.connect(old)
	defer w.Close()
	if !testnet.Await(patience, func() bool { _, o, _ := exchange(w, callTimeout, on.command(take, 1)); return o == harness.Decided }) {
		c.T.Fatalf("the leader decides nothing in %v", patience)
	}
	for _, n := range rest {
		c.SetFault(n.Name, old.Name, testnet.Fault{Hold: true})
	}
	during(electionTimeout / 2) // something is sent to each
	for _, n := range rest {
		c.SetFault(old.Name, n.Name, testnet.Fault{Hold: true})
	}
	if guest != nil {
		c.Isolate(guest.Name, rest.Names()...)
	}
	next := rest.AwaitLeader()
	v := c.connect(next)
	defer v.Close()
	if !testnet.Await(patience, func() bool { _, o, _ := exchange(v, callTimeout, on.command(take, 5)); return o == harness.Decided }) {
		c.T.Fatalf("the new leader decides nothing in %v", patience)
	}
	if state := raftInfo(old)["state"]; state != "leader" {
		c.T.Fatalf("the old leader is a %s already: %s", state, provesNothing)
	}
	if err := w.Send(10*time.Second, on.command(peek, 1)); err != nil {
		c.T.Fatal(err)
	}
	during(electionTimeout / 20) // it is asked whether it leads
	for _, n := range rest {
		c.SetFault(n.Name, old.Name, testnet.Fault{Hold: true, RequestsOnly: true})
	}
	replies, err := w.Receive(1)
	c.repair()
	c.ready()
	if err != nil || outcomeOf(replies[0]) != harness.Decided {
		c.T.Logf("the old leader says: %v, %v", replies, err)
		return nil
	}
	five, _ := replies[0].([]any)
	if len(five) != 5 || five[2].(int64) > 94 {
		return []string{fmt.Sprintf("node %s answered %v from before it was deposed; at least 6 of 100 units were taken when it was asked", old.Name, replies[0])}
	}
	return nil
}
