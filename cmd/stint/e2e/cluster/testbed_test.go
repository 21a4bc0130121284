//go:build unix

package cluster

import (
	"os"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

type node = harness.Node

const patience = testnet.Patience

// testbed is all nodes of a test and their network.
type testbed struct {
	*harness.Cluster
	latency time.Duration // between nodes, while there is no fault
	kept    string        // the directory of keep; "" until there is one
}

// simulate runs f in virtual time. Computing and syncing take no time there, so the nodes are 1 ms apart: otherwise a
// fault would rarely meet a request in flight.
func simulate(t *testing.T, f func(t *testing.T, b *testbed)) {
	t.Helper()
	harness.Simulate(t, func(t *testing.T, c *harness.Cluster) { f(t, &testbed{Cluster: c, latency: time.Millisecond}) })
}

// heal ends all faults of the network.
func (b *testbed) heal() {
	b.Heal()
	if b.latency == 0 {
		return
	}
	for _, from := range b.Nodes {
		for _, to := range b.Nodes {
			b.SetFault(from.Name, to.Name, testnet.Fault{Delay: b.latency})
		}
	}
}

// repair ends all faults: the network is whole, and all nodes run.
func (b *testbed) repair() {
	b.T.Helper()
	b.heal()
	for _, n := range b.Nodes {
		n.Resume()
	}
	harness.Group(b.Nodes).Start()
}

// connect returns a client of a node. No fault of the network affects it.
func (b *testbed) connect(n *node) *harness.Conn { return b.Conn(harness.Operator, n.Addr()) }

// keep returns a directory that outlives the test, for the histories that are wrong.
func (b *testbed) keep() string {
	if b.kept == "" {
		dir, err := os.MkdirTemp("", "stint-failed-")
		if err != nil {
			b.T.Error(err)
			return os.TempDir()
		}
		b.kept = dir
	}
	return b.kept
}

// callTimeout bounds how long a client waits for a reply: more than the nodes' decision timeout, and less than a long
// pause of a node.
const callTimeout = 1500 * time.Millisecond

// exchange sends a pipeline and returns its replies. The outcome is that of the first command that was not decided,
// and err says why.
func exchange(w *harness.Conn, timeout time.Duration, commands ...[]string) (replies []any, o harness.Outcome, err error) {
	if err = w.Send(timeout, commands...); err == nil {
		replies, err = w.Receive(len(commands))
	}
	for _, reply := range replies {
		if err == nil && outcomeOf(reply) != harness.Decided {
			err = reply.(harness.ReplyError)
		}
	}
	return replies, harness.OutcomeOf(err), err
}

func outcomeOf(reply any) harness.Outcome {
	err, _ := reply.(error)
	return harness.OutcomeOf(err)
}
