package discovery

import (
	"cmp"
	"net"
	"slices"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// Cluster describes the shards to Redis Cluster clients. They get a separate port, because some clients switch to
// cluster mode whenever CLUSTER SLOTS succeeds. A shard's leader is a master, and its followers are replicas.
//
// Any node can forward a command to the right leader, so the description only has to name nodes that the client can
// reach. Set the fields before the first connection; then any goroutine may use it.
type Cluster struct {
	Node *Sentinel // provides this node's status and the stand-in master

	Addr string // address of this node's Cluster port, from PublicAddr
	TLS  bool   // whether the Cluster port uses TLS

	Leads  func() bool            // reports whether this node is the leader; nil without Raft
	Shards func() *store.ShardMap // returns the shard map; without sharding, the func or its result is nil
}

// PublicAddr returns the address to publish for a listener, or "" if it is unknown. If the Raft port is not on
// loopback, a loopback listener is published only with an advertised address. advertise and raftAddr may be empty.
func PublicAddr(bound net.Addr, advertise, raftAddr string) string {
	e, ok := parseEndpoint(cmp.Or(advertise, bound.String()))
	raft, hasRaft := parseEndpoint(raftAddr)
	if e.isWildcard() {
		e.host = raft.host
	}
	if !ok || e.isWildcard() || (advertise == "" && e.isLoopback() && hasRaft && !raft.isLoopback()) {
		return ""
	}
	if bound.Network() == "tls" {
		return "tls:" + net.JoinHostPort(e.host, e.port)
	}
	return net.JoinHostPort(e.host, e.port)
}

func (c *Cluster) shardMap() *store.ShardMap {
	if c.Shards == nil {
		return nil
	}
	return c.Shards()
}

func (c *Cluster) isLeader() bool { return c.Leads == nil || c.Leads() }

// clusterPortEndpoint returns the Cluster port of another node. The port is unusable if its TLS setting differs
// from this node's, because clients use TLS for all nodes or for none.
func (c *Cluster) clusterPortEndpoint(n *store.ClusterNode) (endpoint, bool) {
	e, ok := parseEndpoint(n.ClusterAddr)
	return e, ok && !e.isWildcard() && e.tls == c.TLS
}

// topology is the cluster layout reported to one client.
type topology struct {
	groups []shardInfo
	own    *shardInfo
}

// shardInfo describes a shard in Redis Cluster's terms.
type shardInfo struct {
	id     int
	name   string      // 40 hexadecimal digits
	nodes  []node      // the nodes that have a Cluster port; the first is the master
	ranges []slotRange // sorted by slot
}

type node struct {
	endpoint
	id           string
	myself, down bool
}

type slotRange struct{ first, last int }

// buildTopology returns the topology for a client connected to localAddr. ok is false if this node's shard has
// neither a leader nor a stand-in master.
//
// If a shard is down or has no Cluster port, its slots are assigned to the master of this node's shard. Unlike a
// client, that master can forward requests or apply failure modes. Listing a dead master would also fail keys of
// healthy shards, because clients do not route LIMIT by the slot of its counter.
func (c *Cluster) buildTopology(localAddr string) (t topology, ok bool) {
	status := c.Node.statusWithStandIn()
	if status.Leader == nil {
		return t, false
	}
	self, _ := parseEndpoint(cmp.Or(c.Addr, localAddr))
	self.tls = c.TLS
	own := shardInfo{id: store.FirstShard, name: shardName(&status), nodes: []node{{self, runID(status.ServerID), true, false}}}
	for i := range status.Nodes {
		if n := &status.Nodes[i]; n.ServerID != status.ServerID {
			c.addNode(&own, n, n.ServerID == status.Leader.ServerID)
		}
	}
	m := c.shardMap()
	if m == nil {
		own.ranges = []slotRange{{0, slot.Count - 1}}
		t.groups = []shardInfo{own}
		t.own = &t.groups[0]
		return t, true
	}
	own.id = m.Self
	t.groups = append(t.groups, own)
	for i := range m.Shards {
		if s := &m.Shards[i]; s.ID != m.Self {
			if g := c.describeShard(s); len(g.nodes) > 0 {
				t.groups = append(t.groups, g)
			}
		}
	}
	slices.SortFunc(t.groups, func(a, b shardInfo) int { return a.id - b.id })
	t.own = t.findShard(m.Self)
	t.assignSlots(m.SlotOwners)
	return t, true
}

func shardName(status *store.ClusterStatus) string {
	return runID("shard " + cmp.Or(status.ClusterID, status.ServerID))
}

// describeShard describes a shard other than this node's.
func (c *Cluster) describeShard(s *store.Shard) shardInfo {
	g := shardInfo{id: s.ID, name: runID("shard " + s.ClusterID)}
	for i := range s.Nodes {
		c.addNode(&g, &s.Nodes[i], s.Nodes[i].Leader)
	}
	for i := range g.nodes {
		g.nodes[i].down = g.nodes[i].down || s.Down != ""
	}
	return g
}

// addNode adds n to g if n has a Cluster port. A live node becomes the master if it is the leader or if no other
// listed node is up.
func (c *Cluster) addNode(g *shardInfo, n *store.ClusterNode, leads bool) {
	e, ok := c.clusterPortEndpoint(n)
	if !ok {
		return
	}
	at, down := len(g.nodes), isKnownDown(n)
	if !down && (leads || (at > 0 && g.nodes[0].down)) {
		at = 0
	}
	g.nodes = slices.Insert(g.nodes, at, node{endpoint: e, id: runID(n.ServerID), down: down})
}

func (t *topology) findShard(id int) *shardInfo {
	if i := slices.IndexFunc(t.groups, func(g shardInfo) bool { return g.id == id }); i >= 0 {
		return &t.groups[i]
	}
	return nil
}

// assignSlots assigns each slot to its owner, or to this node's shard if the owner is unlisted or down.
func (t *topology) assignSlots(owners *store.SlotOwners) {
	for first, end := 0, 0; first < slot.Count; first = end {
		for end < slot.Count && owners.Owner[end] == owners.Owner[first] {
			end++
		}
		g := t.findShard(int(owners.Owner[first]))
		if g == nil || g.nodes[0].down {
			g = t.own
		}
		if n := len(g.ranges); n > 0 && g.ranges[n-1].last == first-1 {
			g.ranges[n-1].last = end - 1
		} else {
			g.ranges = append(g.ranges, slotRange{first, end - 1})
		}
	}
}
