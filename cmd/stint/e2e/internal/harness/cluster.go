//go:build unix

// Package harness runs whole stint nodes for tests. A Cluster is the same to a test whether its nodes are simulated in
// virtual time (Simulate) or are real processes. Prefer the simulation: it is faster, and a busy machine cannot make it
// fail. Processes are for what only they show: kill -9, fsync, signals, flags, real clients and releases.
//
// Node.Do sends a command once. Must repeats it until it is decided, so use Do for a command that counts, such as
// THROTTLE.
//
// # Faults
//
// SetFault applies a testnet.Fault to one direction between two machines, and Heal ends all of them.
//
//	Fault{Delay: d}        a slow link: bytes arrive later, in order
//	Fault{Hold: true}      a silent peer: bytes arrive when the fault ends, and dials hang
//	Fault{Drop: true}      a partition: bytes are lost, and the connection is reset when the fault ends
//	Fault{Refuse: true}    a closed port
//	Node.Kill              a crash: the next start finds the directory as it was at that instant
//	Node.Disk.SetSyncTime  a slow disk: a crash during an append loses it three times in four
//	Node.Clock.Step        the wall clock jumps, and the monotonic clock runs on
//
// The simulation has no disk errors or torn writes, and cannot pause a process. Tests with real processes cover those.
//
// # Rules of a simulated test
//
// It must not be parallel, because global pools keep channels that belong to one simulation. And the holder of a
// sync.Mutex must not wait for time or the network, in stint or in the test: a goroutine that waits for that mutex
// would stop the time. Use a channel as the lock. If it happens, the test ends with the stacks of such goroutines.
package harness

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// Cluster is a set of nodes and the network between them. It may have several Raft groups, single nodes and sidecars.
// Nodes are added, started and stopped on the test's goroutine; any goroutine may send them commands.
type Cluster struct {
	T     testing.TB
	Nodes []*Node // in the order in which they were added

	backend backend
	dir     string
}

// backend is what differs between simulated nodes and processes.
type backend interface {
	// addr returns an address at which a node can listen again and again.
	addr() string
	// advertise returns the address at which other nodes reach the Raft port of a node.
	advertise(name, raftAddr string) string
	// start returns when the node listens. The instance writes its log to n.
	start(n *Node) (instance, error)
	dial(ctx context.Context, from, addr string) (net.Conn, error)
	setFault(from, to string, f testnet.Fault)
	heal()
}

// instance is one run of a node, from its start to its end.
type instance interface {
	kill()       // as kill -9
	stop() error // as SIGTERM; it waits, and the error says how the exit was not clean
	reload()     // as SIGHUP
	done() <-chan struct{}
}

func newCluster(t testing.TB, b backend, dir string) *Cluster {
	c := &Cluster{T: t, backend: b, dir: dir}
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			n.Kill()
		}
		if t.Failed() {
			c.keepLogs()
		}
	})
	return c
}

// Addr returns an unused address for a further port of a node.
func (c *Cluster) Addr() string { return c.backend.addr() }

// Add adds a single node with a Redis port and a data directory. It does not start it.
func (c *Cluster) Add(name string) *Node {
	n := &Node{Name: name, cluster: c}
	n.Config = embedded.Config{Addrs: []string{c.Addr()}, Dir: filepath.Join(c.dir, name)}
	c.Nodes = append(c.Nodes, n)
	return n
}

// AddMember adds a node with a Raft port, which joins the given nodes when it is started.
func (c *Cluster) AddMember(name string, join Group) *Node {
	n := c.Add(name)
	addr := c.Addr()
	n.Config.Raft = embedded.Raft{NodeID: name, Addr: addr, Advertise: c.backend.advertise(name, addr), Join: join.RaftAddrs()}
	return n
}

// AddGroup adds the nodes prefix1, prefix2, … of a new Raft group. It does not start them.
func (c *Cluster) AddGroup(prefix string, size int) (g Group) {
	for i := range size {
		g = append(g, c.AddMember(fmt.Sprint(prefix, i+1), nil))
	}
	for _, n := range g {
		n.Config.Raft.Join, n.Config.Raft.BootstrapExpect = g.RaftAddrs(), size
	}
	return g
}

// AddSidecar adds a sidecar of some nodes. It does not start it.
func (c *Cluster) AddSidecar(name string, upstream Group) *Node {
	n := c.Add(name)
	n.Config.Dir, n.Config.Upstream.Addrs = "", upstream.Addrs()
	return n
}

// Dialer returns the dial function of a client on the machine with this name, for go-redis, net/http and the Go client.
func (c *Cluster) Dialer(from string) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) { return c.backend.dial(ctx, from, addr) }
}

// SetFault replaces the fault of the traffic from one machine to another. Between processes, it affects Raft ports only.
func (c *Cluster) SetFault(from, to string, f testnet.Fault) { c.backend.setFault(from, to, f) }

// Isolate drops all traffic between a machine and the others that are named.
func (c *Cluster) Isolate(name string, others ...string) {
	for _, other := range others {
		if other != name {
			c.SetFault(name, other, testnet.Fault{Drop: true})
			c.SetFault(other, name, testnet.Fault{Drop: true})
		}
	}
}

// Heal ends all faults of the network.
func (c *Cluster) Heal() { c.backend.heal() }

// Eventually is testnet.Eventually, but ends the test as soon as a node has stopped by itself.
func (c *Cluster) Eventually(what string, holds func() bool) {
	c.T.Helper()
	testnet.Eventually(c.T, what, func() bool { c.CheckAlive(); return holds() })
}

// CheckAlive ends the test if a node has stopped although nobody has asked it to.
func (c *Cluster) CheckAlive() {
	c.T.Helper()
	if i := slices.IndexFunc(c.Nodes, (*Node).Crashed); i >= 0 {
		c.T.Fatalf("node %s has stopped by itself:\n%s", c.Nodes[i].Name, c.Nodes[i].LogTail())
	}
}

// keepLogs saves the logs of a failed test in a directory that outlives it.
func (c *Cluster) keepLogs() {
	dir, err := os.MkdirTemp("", "stint-failed-")
	for _, n := range c.Nodes {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, n.Name+".log"), []byte(n.Log()), 0o600)
		}
	}
	if err != nil {
		c.T.Errorf("keep the logs: %v", err)
	}
	c.T.Logf("the logs of the nodes are in %s", dir)
}
