//go:build unix

package sim

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine"
)

// raftGroup is one Raft group without servers or files, on the real Raft port. Only the goroutine of the plan starts
// and crashes nodes.
type raftGroup struct {
	*history
	network    *testnet.Network
	nodes      []*raftNode
	addrs      []string
	counter    *sharedCounter
	background sync.WaitGroup

	// For the last phase.
	firstLeader *raftNode
	links       map[[2]*raftNode]testnet.Fault // from and to

	diskMu    sync.Mutex // guards what follows
	diskDice  dice
	slowSyncs int // one in so many syncs is slow; 0: none
	trap      *trap
}

type raftNode struct {
	name, addr string
	disk       *raftDisk // for the next start
	process    atomic.Pointer[raftProcess]

	// Faults of the last phase; 0: none.
	slowSync  atomic.Int64 // the time of every sync
	bandwidth int          // of each connection, in bytes a second
}

// raftProcess is one run of a node. After a crash the run shuts down unseen, on a disk that no later run uses.
type raftProcess struct {
	*cluster.Group
	host     *testnet.Host
	keyspace *engine.Keyspace
	disk     *raftDisk
	crashed  atomic.Bool // later replies reach no client
}

// trap waits for a moment on any node, and sets the time of that sync.
type trap struct {
	moment moment
	skip   int // moments that pass first
	sync   time.Duration
	sprung chan *raftNode
}

func newRaftGroup(c *harness.Cluster, p *plan) *raftGroup {
	g := &raftGroup{history: newHistory(p), network: c.Network(), diskDice: newDice(p.seed, 1)}
	g.links = map[[2]*raftNode]testnet.Fault{}
	g.counter = newSharedCounter(g.history)
	for i := range p.size(0) {
		n := &raftNode{name: fmt.Sprint("n", i+1), addr: g.network.Addr(), disk: newRaftDisk(p.raftLog)}
		g.nodes = append(g.nodes, n)
		g.addrs = append(g.addrs, n.addr)
	}
	return g
}

func (g *raftGroup) startNode(n *raftNode) {
	if n.process.Load() != nil {
		return
	}
	if err := g.openProcess(n); err != nil {
		g.violate(stopped, "%s does not start: %v", n.name, err)
	}
}

func (g *raftGroup) openProcess(n *raftNode) (err error) {
	p := &raftProcess{host: g.network.Host(n.name), disk: n.disk}
	p.keyspace, err = engine.New(engine.Options{Shards: 1})
	if err != nil {
		return err
	}
	listener, err := p.host.Listen(context.Background(), "tcp", n.addr)
	if err != nil {
		return err
	}
	p.disk.access = func(m moment, do func()) { g.accessDisk(n, p, m, do) }
	p.Group, err = cluster.Open(cluster.Config{
		NodeID:          n.name,
		Port:            &cluster.PortConfig{Listener: listener, Dial: p.host.Dial, Advertise: n.addr, Join: g.addrs, Expect: len(g.addrs)},
		Keyspace:        p.keyspace,
		Executor:        g.counter,
		Lookup:          func([][]byte) (int32, bool) { return 0, true },
		Log:             p.disk,
		Snapshots:       p.disk,
		ElectionTimeout: g.plan.electionTimeout,
		DecisionTimeout: g.plan.electionTimeout / 2,
		Fatal:           func(err error) { g.violate(stopped, "%s: %v", n.name, err) },
	})
	if err == nil {
		n.process.Store(p)
	}
	return err
}

func (g *raftGroup) crashNode(n *raftNode) {
	p := n.process.Load()
	if p == nil {
		return
	}
	g.counter.checkApplied(n.name, p.keyspace)
	n.process.Store(nil)
	p.crashed.Store(true)
	p.host.Crash()
	n.disk = p.disk.afterCrash()
	g.background.Go(func() { _ = p.Close(context.Background()) })
}

// accessDisk takes the time of a sync. A crash during that time loses most writes, but not all.
func (g *raftGroup) accessDisk(n *raftNode, p *raftProcess, m moment, do func()) {
	if n.process.Load() != p {
		do()
		return
	}
	if m != atRead {
		g.counter.checkApplied(n.name, p.keyspace) // before a snapshot can replace a wrong state
	}
	sync, early := g.drawSync(n, m)
	if early {
		defer time.Sleep(sync)
	} else {
		time.Sleep(sync)
	}
	do()
}

func (g *raftGroup) drawSync(n *raftNode, m moment) (sync time.Duration, early bool) {
	g.diskMu.Lock()
	defer g.diskMu.Unlock()
	d := g.diskDice
	early = d.oneIn(4)
	if t := g.trap; t != nil && t.moment == m {
		t.skip--
		if t.skip < 0 {
			g.trap = nil
			t.sprung <- n
			return t.sync, early
		}
	}
	switch {
	case m == atRead:
		return 0, early
	case n.slowSync.Load() > 0:
		return time.Duration(n.slowSync.Load()) * countSyncs(m, g.plan.raftLog), early
	case g.slowSyncs > 0 && d.oneIn(g.slowSyncs):
		return g.plan.drawSlowSync(d), early
	}
	return time.Duration(d.Int64N(int64(g.plan.syncTime) + 1)), early
}

// countSyncs returns how many syncs a write takes on a real disk. Only an append to the WAL needs no bbolt transaction.
func countSyncs(m moment, store string) time.Duration {
	if store == "wal" && (m == atAppend || m == atFirstEntry || m == atAfterInstall) {
		return 1
	}
	return 2
}

func (g *raftGroup) setSlowSyncs(oneIn int) {
	g.diskMu.Lock()
	defer g.diskMu.Unlock()
	g.slowSyncs = oneIn
}

func (g *raftGroup) setTrap(t *trap) {
	g.diskMu.Lock()
	defer g.diskMu.Unlock()
	g.trap = t
}

// awaitMoment returns the node whose disk has begun the sync, or nil if the moment does not come.
func (g *raftGroup) awaitMoment(t trap) *raftNode {
	t.sprung = make(chan *raftNode, 1)
	g.setTrap(&t)
	defer g.setTrap(nil)
	select {
	case n := <-t.sprung:
		return n
	case <-time.After(3 * g.plan.electionTimeout):
		return nil
	}
}

// findLeader returns a node that decides, or nil.
func (g *raftGroup) findLeader() *raftNode {
	for _, n := range g.nodes {
		if p := n.process.Load(); p != nil && p.Leads() {
			return n
		}
	}
	return nil
}

// setLinks sets the faults of all traffic from and to a node.
func (g *raftGroup) setLinks(n *raftNode, outgoing, incoming testnet.Fault) {
	for _, other := range g.nodes {
		if other != n {
			g.network.SetFault(n.name, other.name, outgoing)
			g.network.SetFault(other.name, n.name, incoming)
		}
	}
}

func (g *raftGroup) repair() {
	g.network.Heal()
	for _, n := range g.nodes {
		g.startNode(n)
	}
}

// operate runs an operator's command on a node in the background. Faults may fail the command.
func (g *raftGroup) operate(n *raftNode, command func(*raftProcess) error) {
	if p := n.process.Load(); p != nil {
		g.background.Go(func() { _ = command(p) })
	}
}

// compactLog takes a snapshot. A leader then loses the entries up to the snapshot, as if it had installed that
// snapshot, so a follower needs the snapshot after missing one entry instead of hundreds.
func (p *raftProcess) compactLog() error {
	if err := p.Snapshot(); err != nil || !p.Leads() {
		return err
	}
	return p.disk.DeleteRange(0, p.Status().SnapshotIndex)
}
