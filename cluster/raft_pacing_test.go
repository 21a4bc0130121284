package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

const (
	pacedSync      = 200 * time.Microsecond // of each disk
	pacedRoundTrip = 2 * testnet.Latency
	pacedCommit    = pacedRoundTrip + pacedSync
)

// pacedNode is a node with a disk that counts its syncs.
type pacedNode struct {
	*node
	host     *testnet.Host
	syncTime atomic.Int64 // ns
	syncs    atomic.Int64
}

type countedDisk struct {
	*memLog
	n *pacedNode
}

func (d countedDisk) StoreLogs(entries []*raft.Log) error {
	time.Sleep(time.Duration(d.n.syncTime.Load()))
	d.n.syncs.Add(1)
	return d.memLog.StoreLogs(entries)
}

// pacedCluster has the default election timeout, and real Raft ports, because the in-memory transport has neither
// delays nor the real limit on requests in flight.
type pacedCluster struct {
	t         *testing.T
	network   *testnet.Network
	leader    *pacedNode
	followers []*pacedNode // the fastest first
	eager     []*pacedNode
	spares    []*pacedNode
	acked     int // writes

	mu      sync.Mutex
	traffic map[string]appendCounts // by the name of the receiver
}

type appendCounts struct {
	heartbeats, repeats int
	last                time.Time
	longestSilence      time.Duration
}

// inPacedCluster runs test on a cluster whose leader has ranked its followers. The disks of the spares are slower.
func inPacedCluster(t *testing.T, size int, test func(c *pacedCluster)) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		c := &pacedCluster{t: t, network: network, traffic: map[string]appendCounts{}}
		network.Tap(c.countAppend)
		nodes := c.startNodes(size)
		testnet.Eventually(t, "a leader", func() bool { return slices.ContainsFunc(nodes, (*pacedNode).Leads) })
		time.Sleep(300 * time.Millisecond) // for the entries with the members' records
		i := slices.IndexFunc(nodes, (*pacedNode).Leads)
		c.leader = nodes[i]
		c.followers = slices.Concat(nodes[:i], nodes[i+1:])
		c.eager = c.followers[:size/2]
		c.spares = c.followers[size/2:]
		for _, n := range c.spares {
			n.syncTime.Store(int64(5 * pacedSync))
		}
		resume := c.leader.pacer.Suspend()
		c.writeFor(60*time.Millisecond, 3*time.Millisecond)
		resume()
		c.writeFor(10*time.Millisecond, 2*time.Millisecond)
		test(c)
	})
}

func inPacedClusters(t *testing.T, test func(c *pacedCluster)) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) { inPacedCluster(t, size, test) })
	}
}

func (c *pacedCluster) startNodes(size int) (nodes []*pacedNode) {
	var addrs []string
	for range size {
		addrs = append(addrs, c.network.Addr())
	}
	for i, addr := range addrs {
		n := new(pacedNode)
		n.syncTime.Store(int64(pacedSync))
		n.node = newNode(c.t, fmt.Sprint("n", i+1), func(cfg *Config) {
			n.host = c.network.Host(n.name)
			cfg.Port = openPort(c.t, n.host, addr, addrs)
			cfg.Log = countedDisk{memLog: n.log, n: n}
			cfg.ElectionTimeout = time.Second
			cfg.Dir = ""
		})
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.start()
	}
	c.t.Cleanup(func() {
		c.network.Heal()
		for _, n := range nodes {
			n.stop()
		}
	})
	return nodes
}

func (c *pacedCluster) setLink(a, b *pacedNode, f testnet.Fault) {
	c.network.SetFault(a.name, b.name, f)
	c.network.SetFault(b.name, a.name, f)
}

// countAppend tells the kind of a request by its field Entries in MessagePack, which is nil in a heartbeat and empty in
// a repeat.
func (c *pacedCluster) countAppend(_, to string, data []byte) {
	_, entries, isAppend := bytes.Cut(data, []byte("\xa7Entries"))
	if !isAppend {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := c.traffic[to]
	switch entries[0] {
	case 0xc0:
		counts.heartbeats++
	case 0x90:
		counts.repeats++
	}
	counts.longestSilence = max(counts.longestSilence, time.Since(counts.last))
	counts.last = time.Now()
	c.traffic[to] = counts
}

// countAppendsDuring returns what each follower is sent while work runs.
func (c *pacedCluster) countAppendsDuring(work func()) map[string]appendCounts {
	c.mu.Lock()
	for _, n := range c.followers {
		c.traffic[n.name] = appendCounts{last: time.Now()}
	}
	c.mu.Unlock()
	work()
	c.mu.Lock()
	defer c.mu.Unlock()
	result := map[string]appendCounts{}
	for _, n := range c.followers {
		counts := c.traffic[n.name]
		counts.longestSilence = max(counts.longestSilence, time.Since(counts.last))
		result[n.name] = counts
	}
	return result
}

// timeRequest returns how long a node takes to decide a request.
func (c *pacedCluster) timeRequest(n *pacedNode, request string) time.Duration {
	c.t.Helper()
	begun := time.Now()
	if why, outcome := do(n.Group, request); outcome != store.Decided {
		c.t.Fatalf("%s through %s: %s", request, n.name, why)
	}
	return time.Since(begun)
}

func (c *pacedCluster) write() time.Duration {
	c.t.Helper()
	c.acked++
	return c.timeRequest(c.leader, "take k 1")
}

// writeFor writes once an interval, and returns the time of the slowest write.
func (c *pacedCluster) writeFor(duration, interval time.Duration) (slowest time.Duration) {
	c.t.Helper()
	for end := time.Now().Add(duration); time.Now().Before(end); {
		took := c.write()
		slowest = max(slowest, took)
		time.Sleep(interval - took)
	}
	return slowest
}

// requireLaggingSpares writes until each spare lacks entries, so that a test cannot pass for want of pacing.
func (c *pacedCluster) requireLaggingSpares() {
	c.t.Helper()
	isCurrent := func(n *pacedNode) bool { return n.raft.LastIndex()+5 > c.leader.raft.LastIndex() }
	for range 50 {
		c.write()
		if !slices.ContainsFunc(c.spares, isCurrent) {
			return
		}
	}
	c.t.Fatal("a spare gets each entry at once")
}

func (c *pacedCluster) wantNoElectionDuring(work func()) {
	c.t.Helper()
	term := c.leader.raft.CurrentTerm()
	work()
	if now := c.leader.term.Load(); now != term {
		c.t.Errorf("the leader of term %d now leads in term %d (0: not at all)", term, now)
	}
}

func TestUnderLoadSparesGetBatchesAndHeartbeatsWait(t *testing.T) {
	inPacedClusters(t, func(c *pacedCluster) {
		for _, n := range c.followers {
			n.syncs.Store(0)
		}
		const step = 10 * time.Millisecond
		var indexes []uint64 // the leader's, after each step
		traffic := c.countAppendsDuring(func() {
			for i := range 40 {
				if slowest := c.writeFor(step, time.Millisecond); slowest > pacedCommit {
					c.t.Fatalf("a commit takes %v, and the fastest majority %v", slowest, pacedCommit)
				}
				indexes = append(indexes, c.leader.state.Index())
				for _, n := range c.spares {
					if i >= 11 && n.state.Index() < indexes[i-11] {
						c.t.Fatalf("the state of %s is over %v old", n.name, 11*step)
					}
				}
			}
		})
		for _, n := range c.spares {
			if syncs := n.syncs.Load(); syncs < 3 || syncs > 5 {
				c.t.Errorf("%s has synced %d times in 400 ms, want about 4", n.name, syncs)
			}
		}
		for name, counts := range traffic {
			if counts.heartbeats > 0 || counts.longestSilence > 200*time.Millisecond {
				c.t.Errorf("%s got %d heartbeats, and nothing for %v", name, counts.heartbeats, counts.longestSilence)
			}
		}

		if took := c.timeRequest(c.leader, "peek k"); took > pacedCommit {
			c.t.Errorf("a read takes %v", took)
		}
		c.write()
		if took := c.timeRequest(c.leader, "take k 1000000"); took > pacedCommit {
			c.t.Errorf("a denial takes %v", took)
		}

		// No further entry brings the commit index, so this is the longest lag.
		time.Sleep(205 * time.Millisecond)
		for _, n := range c.followers {
			if got, want := n.state.Index(), c.leader.state.Index(); got != want {
				c.t.Errorf("%s has applied entry %d of %d", n.name, got, want)
			}
		}
	})
}

func TestTheNearerFollowerBecomesEager(t *testing.T) {
	inPacedCluster(t, 3, func(c *pacedCluster) {
		c.setLink(c.leader, c.eager[0], testnet.Fault{Delay: 2 * time.Millisecond})
		c.writeFor(250*time.Millisecond, 5*time.Millisecond)
		if slowest, want := c.writeFor(120*time.Millisecond, 5*time.Millisecond), pacedRoundTrip+5*pacedSync; slowest > want {
			c.t.Errorf("a commit takes %v, and the fastest majority %v", slowest, want)
		}
	})
}

func TestTheLossOfAnEagerFollowerHardlyDelaysACommit(t *testing.T) {
	for _, v := range []struct {
		name string
		size int
		lose func(c *pacedCluster, n *pacedNode)
	}{
		{"killed", 3, func(_ *pacedCluster, n *pacedNode) { n.host.Crash() }},
		{"frozen", 3, func(_ *pacedCluster, n *pacedNode) { n.syncTime.Store(int64(longSync)) }},
		{"cut off", 5, func(c *pacedCluster, n *pacedNode) { c.setLink(c.leader, n, testnet.Fault{Drop: true}) }},
	} {
		t.Run(v.name, func(t *testing.T) {
			inPacedCluster(t, v.size, func(c *pacedCluster) {
				c.requireLaggingSpares()
				v.lose(c, c.eager[0])
				if slowest := c.writeFor(30*time.Millisecond, 5*time.Millisecond); slowest > 10*time.Millisecond {
					c.t.Errorf("a commit takes %v", slowest)
				}
				if slowest, want := c.writeFor(30*time.Millisecond, 5*time.Millisecond), pacedRoundTrip+5*pacedSync; slowest > want {
					c.t.Errorf("later commits still take %v, and the fastest majority %v", slowest, want)
				}
			})
		})
	}
}

func TestAnIdleLeaderSendsFewRepeats(t *testing.T) {
	inPacedCluster(t, 3, func(c *pacedCluster) {
		time.Sleep(500 * time.Millisecond)
		traffic := c.countAppendsDuring(func() {
			for range 60 {
				time.Sleep(50 * time.Millisecond)
				for _, n := range c.followers {
					if !n.caughtUp.Load() {
						c.t.Fatalf("%s is not ready", n.name)
					}
				}
			}
		})
		for name, counts := range traffic {
			if counts.repeats < 5 || counts.repeats > 8 || counts.longestSilence > 200*time.Millisecond+pacedRoundTrip { // Raft alone sends 40
				c.t.Errorf("in 3 s, %s got %d repeats, and nothing for %v", name, counts.repeats, counts.longestSilence)
			}
		}

		restarted := c.followers[0]
		restarted.stop()
		restarted.start()
		soon(c.t, 1500*time.Millisecond, "the restarted follower has applied everything, and is ready", func() bool {
			return restarted.state.Index() == c.leader.state.Index() && restarted.caughtUp.Load()
		})
	})
}

// The leader's lease is 500 ms, and an idle follower's last response may be 200 ms old.
func TestASuddenSlowSyncOfAllFollowersCostsNoElection(t *testing.T) {
	inPacedCluster(t, 3, func(c *pacedCluster) {
		for _, n := range c.followers {
			n.syncTime.Store(int64(399 * time.Millisecond))
		}
		isSilent := func(n *pacedNode) bool { return time.Since(n.raft.LastContact()) > 130*time.Millisecond }
		c.wantNoElectionDuring(func() {
			for range 3 {
				time.Sleep(300 * time.Millisecond)
				for !isSilent(c.followers[0]) || !isSilent(c.followers[1]) {
					time.Sleep(10 * time.Millisecond)
				}
				c.write()
			}
		})
	})
}

// Raft pauses between the response to a heartbeat and the next heartbeat. On a slow link only repeats fill that gap.
func TestAnIdleLeaderKeepsItsLeaseOverSlowLinks(t *testing.T) {
	inPacedCluster(t, 3, func(c *pacedCluster) {
		for roundTrip := 100 * time.Millisecond; roundTrip <= 400*time.Millisecond; roundTrip += 100 * time.Millisecond {
			for _, n := range c.followers {
				c.setLink(c.leader, n, testnet.Fault{Delay: roundTrip/2 - testnet.Latency})
			}
			time.Sleep(time.Second)
			traffic := c.countAppendsDuring(func() { c.wantNoElectionDuring(func() { time.Sleep(3 * time.Second) }) })
			for name, counts := range traffic {
				if counts.longestSilence > max(200*time.Millisecond, roundTrip+50*time.Millisecond) { // the bound without pacing
					c.t.Errorf("with a round trip of %v, %s got nothing for %v", roundTrip, name, counts.longestSilence)
				}
			}
		}
	})
}

func TestPacingDelaysNoTransfer(t *testing.T) {
	for _, v := range []struct {
		name          string
		idle, toSpare bool
	}{
		{name: "under load"},
		{name: "under load to a spare", toSpare: true},
		{name: "idle", idle: true},
		{name: "idle to a spare", idle: true, toSpare: true},
	} {
		t.Run(v.name, func(t *testing.T) {
			inPacedCluster(t, 3, func(c *pacedCluster) {
				c.requireLaggingSpares()
				if v.idle {
					time.Sleep(time.Second)
				}
				to := ""
				if v.toSpare {
					to = c.spares[0].name
				}
				var transfer sync.WaitGroup
				defer transfer.Wait()
				transfer.Go(func() {
					if err := c.leader.Transfer(to); err != nil {
						c.t.Error(err)
					}
				})
				if v.idle {
					time.Sleep(30 * time.Millisecond)
				} else {
					c.writeFor(30*time.Millisecond, time.Millisecond)
				}
				i := slices.IndexFunc(c.followers, (*pacedNode).Leads)
				if i < 0 || v.toSpare && c.followers[i] != c.spares[0] {
					c.t.Errorf("after 30 ms, follower %d leads (-1: none)", i)
				}
			})
		})
	}
}

func TestPacingDelaysNoFailover(t *testing.T) {
	for _, size := range []int{3, 5} {
		measureFailover := func(paced bool) (took time.Duration) {
			inPacedCluster(t, size, func(c *pacedCluster) {
				c.requireLaggingSpares()
				if !paced {
					c.leader.pacer.Suspend()
					c.writeFor(10*time.Millisecond, 2*time.Millisecond)
				}
				for _, n := range c.eager[1:] { // one node is left that has all acknowledged writes
					n.host.Crash()
				}
				c.leader.host.Crash()
				begun := time.Now()
				time.Sleep(pacedRoundTrip) // a request that is forwarded to the dead leader has an unknown outcome
				got, _ := do(c.spares[0].Group, "take k 1")
				took = time.Since(begun)
				if want := fmt.Sprintf("1 %d;", 1_000_000-c.acked-1); got != want {
					c.t.Errorf("%d nodes: the first reply is %q, want %q", size, got, want)
				}
			})
			return took
		}
		paced, unpaced := measureFailover(true), measureFailover(false)
		if paced > unpaced+4*(pacedRoundTrip+5*pacedSync) {
			t.Errorf("%d nodes: the first decision takes %v, and %v without pacing", size, paced, unpaced)
		}
	}
}
