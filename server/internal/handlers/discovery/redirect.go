package discovery

import (
	"fmt"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
)

// A redirect only saves a hop and makes the client refresh its topology. Forwarding is always correct, so when in
// doubt, a command is forwarded rather than redirected.

// routingSnapshot fixes the routing state for the duration of one pipeline. If routing changed midway, an INCR
// could be redirected while the following EXPIRE runs locally, and therefore runs first.
type routingSnapshot struct {
	shards *store.ShardMap
	leads  bool

	leaderResolved bool // the fields leader and found are set; they describe the leader of this node's shard
	leader         endpoint
	found          bool
}

// Begin starts a pipeline.
func (cl *Client) Begin() {
	cl.routes = routingSnapshot{shards: cl.cluster.shardMap(), leads: cl.cluster.isLeader()}
}

// Redirect is a MOVED redirection: the command's hash slot, and the node to send the command to.
type Redirect struct {
	slot uint16
	to   endpoint
}

// Line returns the text of the MOVED error. As in Redis, an IPv6 address has no brackets.
func (r Redirect) Line() string { return fmt.Sprintf("MOVED %d %s:%s", r.slot, r.to.host, r.to.port) }

// Redirect reports whether the client should send a command to another node. It does not allocate on a leader.
func (cl *Client) Redirect(cmd *command.Command, args [][]byte) (r Redirect, ok bool) {
	m := cl.routes.shards
	// Limit and policy commands are not redirected. Clients do not know the keys of these commands, and some fail
	// on MOVED for an unknown command.
	if (m == nil && cl.routes.leads) || !cmd.Store() || cmd.Group == "limits" || cmd.Group == "policies" {
		return r, false
	}
	r.slot, ok = commandSlot(cmd, args)
	if !ok || (m != nil && m.Unsettled.Has(r.slot)) {
		return r, false
	}
	switch {
	case m != nil && int(m.Owner[r.slot]) != m.Self:
		s := m.Find(int(m.Owner[r.slot]))
		if s == nil || s.Down != "" {
			return r, false
		}
		r.to, ok = cl.cluster.leaderEndpoint(s.Nodes, "")
		return r, ok
	case cl.routes.leads, cl.readOnly && cmd.Flags&command.ReadOnly != 0:
		return r, false
	case !cl.routes.leaderResolved:
		status := cl.cluster.Node.status()
		cl.routes.leader, cl.routes.found = cl.cluster.leaderEndpoint(status.Nodes, status.ServerID)
		cl.routes.leaderResolved = true
	}
	r.to = cl.routes.leader
	return r, cl.routes.found
}

// leaderEndpoint returns the Cluster port of the leader among nodes. It returns false if there is no live leader
// with a usable port, or if the leader's server ID equals self.
func (c *Cluster) leaderEndpoint(nodes []store.ClusterNode, self string) (endpoint, bool) {
	for i := range nodes {
		if n := &nodes[i]; n.Leader && n.ServerID != self && !isKnownDown(n) {
			return c.clusterPortEndpoint(n)
		}
	}
	return endpoint{}, false
}

// commandSlot returns the hash slot of a command's keys. ok is false if there are no keys, if the keys span slots,
// or if Redis clients and stint hash a key to different slots.
func commandSlot(cmd *command.Command, args [][]byte) (at uint16, ok bool) {
	keys, step := args[:0], 1
	switch {
	case cmd.Keys != nil:
		keys = cmd.Keys(args)
	case cmd.FirstKey > 0 && cmd.LastKey < 0:
		keys, step = args[cmd.FirstKey:len(args)+cmd.LastKey+1], cmd.Step
	case cmd.FirstKey > 0:
		keys, step = args[cmd.FirstKey:cmd.LastKey+1], cmd.Step
	}
	for i := 0; i < len(keys); i += step {
		own := slot.Redis(keys[i])
		if (i > 0 && own != at) || own != slot.Of(keys[i]) {
			return 0, false
		}
		at = own
	}
	return at, len(keys) > 0
}
