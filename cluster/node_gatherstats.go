package cluster

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/store"
)

// statsTimeout bounds a stats request to one node, because an operator is waiting. A node that times out is skipped
// for statsBackoff, so that consecutive queries do not each wait for the timeout.
const (
	statsTimeout = 500 * time.Millisecond
	statsBackoff = 5 * time.Second
)

// statsReply is the reply to rpc.KindCounts. A rejection leaves Counts nil.
type statsReply struct{ Counts *store.NodeCounts }

const reasonNoReply = "the node does not answer"

// AskNodes queries the stats of all nodes in all shards concurrently. A node that does not reply within half a
// second is listed with Err set.
func (g *Group) AskNodes(ctx context.Context, q store.Query) []store.NodeCounts {
	switch {
	case g.calls == nil:
		return []store.NodeCounts{g.localStats(&q)}
	case !g.isReady():
		others := store.NodeCounts{Node: "the rest of the cluster", Err: errors.New("this node has not joined the cluster yet")}
		return []store.NodeCounts{g.localStats(&q), others}
	}
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	type other struct {
		calls    Calls
		shard    int
		id, addr string
	}
	self, m := 0, g.Shards()
	if m != nil {
		self = m.Self
	}
	var others []other
	for _, s := range g.latestConfiguration().Servers {
		if s.ID != g.id {
			others = append(others, other{g.calls, self, string(s.ID), g.addressOf(s)})
		}
	}
	g.forEachOtherShardNode(func(shard int, n *store.ClusterNode) {
		others = append(others, other{g.siblings, shard, n.ServerID, n.Addr})
	})
	all := make([]store.NodeCounts, 1+len(others))
	var asked sync.WaitGroup
	for i, o := range others {
		asked.Go(func() { all[1+i] = withShardPrefix(o.shard, g.fetchNodeStats(ctx, o.calls, o.id, o.addr, &q)) })
	}
	all[0] = withShardPrefix(self, g.localStats(&q))
	asked.Wait()
	for i := 0; m != nil && i < len(m.Shards); i++ {
		if s := &m.Shards[i]; len(s.Nodes) == 0 && s.ID != self {
			all = append(all, withShardPrefix(s.ID, store.NodeCounts{Node: "*", Err: errors.New(s.Down)}))
		}
	}
	return all
}

// withShardPrefix prefixes the node name with the shard ID, unless the ID is 0. Node names are unique only within a
// shard.
func withShardPrefix(shard int, c store.NodeCounts) store.NodeCounts {
	if shard != 0 {
		c.Node = strconv.Itoa(shard) + "/" + c.Node
	}
	return c
}

func (g *Group) localStats(q *store.Query) store.NodeCounts {
	c := q.Answer(g.cfg.Keyspace, g.Now())
	c.Node = g.cfg.NodeID
	if q.Logins && g.cfg.RejectedLogins != nil {
		c.Logins = g.cfg.RejectedLogins()
	}
	return c
}

// fetchNodeStats requests another node's stats. A failure is reported in the result's Err field.
func (g *Group) fetchNodeStats(ctx context.Context, calls Calls, id, addr string, q *store.Query) store.NodeCounts {
	missing := func(reason string) store.NodeCounts {
		return store.NodeCounts{Node: identity.NodeName(id), Err: errors.New(reason)}
	}
	if at, ok := g.statsTimedOut.Load(raft.ServerID(id)); ok && time.Since(at.(time.Time)) < statsBackoff {
		return missing(reasonNoReply)
	}
	var reply statsReply
	err := rpc.CallJSON(ctx, calls, addr, id, rpc.KindCounts, q, &reply)
	switch {
	case err == nil && reply.Counts != nil:
		return *reply.Counts
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		g.statsTimedOut.Store(raft.ServerID(id), time.Now())
		return missing(reasonNoReply)
	}
	return missing("the node cannot be reached")
}
