//go:build unix

package cluster

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

const (
	podPort  = 7380
	dnsCache = 30 * time.Second // as in Kubernetes
)

// pods gives nodes a name, and a new IP at each start.
type pods struct {
	net  *testnet.Network
	ips  map[*node]netip.Addr
	last netip.Addr
}

func podName(n *node) string { return n.Name + ".nodes" }

// addPods adds a cluster whose nodes know each other by name.
func (b *testbed) addPods(size int) (*cluster, *pods) {
	p := &pods{net: b.Network(), ips: map[*node]netip.Addr{}, last: netip.MustParseAddr("10.0.0.0")}
	c := b.newCluster("n", size, func(i int, n *node) {
		defaultTimeouts(i, n)
		n.Config.Raft.Advertise = fmt.Sprint(podName(n), ":", podPort)
		p.move(n)
		p.net.SetName(podName(n), p.ips[n])
	})
	for _, n := range c.nodes {
		n.Config.Raft.Join = c.nodes.RaftAddrs()
	}
	return c, p
}

func (b *testbed) startPods(size int) (*cluster, *pods) {
	c, p := b.addPods(size)
	c.repair()
	c.ready()
	for _, n := range c.nodes {
		c.awaitHealthy(n)
	}
	return c, p
}

// move gives a node a new IP, and leaves its name and its old IP as they are.
func (p *pods) move(n *node) {
	p.last = p.last.Next()
	p.ips[n] = p.last
	p.net.SetSource(n.Name, p.last)
	p.route(n, n.Config.Raft.Addr)
}

// route leads the IP of a node to a listener.
func (p *pods) route(n *node, to string) { p.net.SetRoute(netip.AddrPortFrom(p.ips[n], podPort), to) }

// staleNames are the things that the name of a stopped node may lead to. other is a node that runs.
var staleNames = map[string]func(p *pods, n, other *node){
	"a silent IP":  func(p *pods, n, _ *node) { p.route(n, "") },
	"a closed IP":  func(p *pods, n, _ *node) { p.route(n, p.net.Addr()) },
	"another node": func(p *pods, n, other *node) { p.route(n, other.Config.Raft.Addr) },
	"no such host": func(p *pods, n, _ *node) { p.route(n, ""); p.net.SetName(podName(n), netip.Addr{}) },
}

// awaitCatchUp wants a node that has just started to be healthy, and to decide, within two seconds.
func (c *cluster) awaitCatchUp(n *node) {
	c.T.Helper()
	begun := time.Now()
	c.awaitHealthy(n)
	n.Must("INCRBY", "count", "0")
	if took := time.Since(begun); took > 2*time.Second {
		c.T.Errorf("%s has taken %v to catch up", n.Name, took)
	}
}

func TestTheLeaderTellsAFollowerWhereAnotherIs(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c, p := b.startPods(3)
		leader := c.nodes.AwaitLeader()
		followers := c.nodes.Without(leader)
		moved, next := followers[0], followers[1]
		moved.Stop()
		staleNames["no such host"](p, moved, nil)
		p.move(moved)
		c.SetFault(moved.Name, next.Name, testnet.Fault{Drop: true, RequestsOnly: true})
		moved.Start()
		c.awaitCatchUp(moved)
		during(time.Second)
		leader.Must("RAFT", "TRANSFER", next.Name)
		during(300 * time.Millisecond)
		if got, want := raftInfo(moved)["term"], raftInfo(next)["term"]; c.nodes.Leader() != next || got != want {
			t.Errorf("%s is in term %s, and has not heard of the new leader's, %s", moved.Name, got, want)
		}
	})
}

func TestABootstrapOutlastsANameThatLeadsToAnotherNode(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c, p := b.addPods(3)
		late := c.nodes[2]
		p.net.SetName(podName(late), p.ips[c.nodes[1]])
		c.nodes[:2].Start()
		during(time.Second)
		p.net.SetName(podName(late), p.ips[late])
		late.Start()
		c.ready()
	})
}
