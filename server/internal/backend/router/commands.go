package router

import (
	"context"
	"crypto/rand"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Node holds the server callbacks that the SHARDS command needs. They are called only when a command runs.
type Node struct {
	Router func() *Router                // returns nil without a Raft log
	Alone  func() store.Shard            // describes a cluster to which no shard was ever added
	Done   func(*command.ConnCtx, error) // writes OK or the cluster's error as the reply
}

const (
	errNoLog  = "ERR this server cannot have shards: it has no Raft log. Restart it with --raft-addr; see docs/operate/clusters.md"
	errNoPort = "ERR this server cannot have shards: it has no Raft port, which shards need to reach each other. Restart it with --raft-addr; see docs/operate/clusters.md"

	// noPort is the Raft address of a node that has a log, but no port.
	noPort = "local"

	maxAddr  = 261 // max bytes of host:port
	maxToken = 64  // max bytes of a rebalance's TOKEN

	// listTimeout is how long SHARDS LIST waits for the other shards before showing their last known state.
	listTimeout = 2 * time.Second
)

// Commands returns the definition of the SHARDS command.
func (n Node) Commands() []command.Command {
	const flags = command.Admin | command.Slow
	return []command.Command{{
		Name: "shards", Group: "cluster", Since: "0.3.0", Arity: -2,
		Syntax:  "<LIST | ADD | REBALANCE | REMOVE | STOP> [argument ...]",
		Summary: "Shows and changes the shards, for which `stint shards` is easier",
		Sub: []command.Command{
			{
				Name: "list", Arity: 2, Flags: flags, Conn: n.handleShardsList,
				Summary: "Lists the shards with their slots, keys, memory and nodes",
				Traits:  command.Traits{Audit: command.NotAudited},
			},
			{
				Name: "add", Syntax: "raft-addr [FORCE]", Arity: -3, Flags: flags, Conn: n.requireShardSupport(n.handleShardsAdd),
				Summary: "Adds an empty cluster as a shard without slots, and replies its ID",
				// This subcommand and the next three need access to all keys, because they can move keys to other
				// machines or discard them.
				Traits: command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, Audit: command.Audited},
			},
			{
				Name: "rebalance", Syntax: "[TOKEN token]", Arity: -2, Flags: flags, Conn: n.requireShardSupport(n.handleShardsRebalance),
				Summary: "Begins to spread the slots evenly, and replies the progress. Repeat it with the same token until done is 1",
				Traits:  command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, Audit: command.Audited},
			},
			{
				Name: "remove", Syntax: "id [LOST] [TOKEN token]", Arity: -3, Flags: flags, Conn: n.requireShardSupport(n.handleShardsRemove),
				Summary: "Moves all slots off a shard and removes it. LOST gives up the keys of a shard that does not respond",
				Traits:  command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, Audit: command.Audited},
			},
			{
				Name: "stop", Arity: 2, Flags: flags, Conn: n.requireShardSupport(n.handleShardsStop),
				Summary: "Ends a rebalance or a removal. Slots that have moved stay where they are",
				Traits:  command.Traits{Access: command.AccessReadWrite, Scope: command.EveryKey, Audit: command.Audited},
			},
		},
	}}
}

// requireShardSupport wraps f in a handler that replies with an error if this node has no Raft log or no Raft port.
func (n Node) requireShardSupport(f func(*command.ConnCtx, *Router)) func(*command.ConnCtx) {
	return func(c *command.ConnCtx) {
		switch r := n.Router(); {
		case r == nil:
			c.W.Error(errNoLog)
		case r.Shards() == nil && lacksRaftPort(n.Alone().Nodes):
			c.W.Error(errNoPort)
		default:
			f(c, r)
		}
	}
}

func lacksRaftPort(nodes []store.ClusterNode) bool { return len(nodes) == 1 && nodes[0].Addr == noPort }

func (n Node) handleShardsAdd(c *command.ConnCtx, r *Router) {
	addr, options := c.Args[2], c.Args[3:]
	switch {
	case len(options) > 1:
		c.W.Error(command.ErrArity(c.Cmd))
	case len(options) == 1 && !command.EqualFold(options[0], "FORCE"):
		c.W.Error(command.ErrInvalid("option", options[0], "FORCE or nothing"))
	case len(addr) == 0 || len(addr) > maxAddr:
		c.W.Error(command.ErrInvalid("address", addr, "the Raft address of a node of the new cluster, as host:port"))
	default:
		if id, err := r.AddShard(string(addr), len(options) == 1); err != nil {
			n.Done(c, err)
		} else {
			c.W.Int(int64(id))
		}
	}
}

func (n Node) handleShardsRebalance(c *command.ConnCtx, r *Router) {
	n.runRebalance(c, r, store.Rebalance{}, c.Args[2:])
}

func (n Node) handleShardsRemove(c *command.ConnCtx, r *Router) {
	id, err := strconv.ParseUint(string(c.Args[2]), 10, 16)
	if err != nil || id == 0 {
		c.W.Error(command.ErrInvalid("shard", c.Args[2], "an ID from SHARDS LIST"))
		return
	}
	n.runRebalance(c, r, store.Rebalance{Remove: int(id)}, c.Args[3:])
}

// runRebalance parses the options of SHARDS REBALANCE or REMOVE, requests the rebalance, and replies with its
// progress.
func (n Node) runRebalance(c *command.ConnCtx, r *Router, goal store.Rebalance, options [][]byte) {
	for ; len(options) > 0; options = options[1:] {
		switch arg := options[0]; {
		case goal.Remove != 0 && !goal.Lost && command.EqualFold(arg, "LOST"):
			goal.Lost = true
		case goal.Token != "" || !command.EqualFold(arg, "TOKEN"):
			c.W.Error(command.ErrInvalid("option", arg, c.Cmd.Usage()))
			return
		case len(options) == 1:
			c.W.Error(command.ErrArity(c.Cmd))
			return
		case len(options[1]) == 0 || len(options[1]) > maxToken:
			c.W.Error(command.ErrInvalid("token", options[1], "1 to "+strconv.Itoa(maxToken)+" bytes"))
			return
		default:
			options = options[1:]
			goal.Token = string(options[0])
		}
	}
	if goal.Token == "" { // default to a token that identifies this connection
		goal.Token = processID + "-" + strconv.FormatUint(c.Conn.ID, 10)
	}
	p, err := r.Rebalance(goal)
	if err != nil {
		n.Done(c, err)
		return
	}
	c.W.Value(resp.Map{"moved", p.Moved, "total", p.Total, "done", boolToInt(p.Done), "stalled", p.Stalled})
}

// processID is a random prefix that makes connection IDs unique across processes.
var processID = rand.Text()

func (n Node) handleShardsStop(c *command.ConnCtx, r *Router) { n.Done(c, r.StopRebalance()) }

func (n Node) handleShardsList(c *command.ConnCtx) {
	r := n.Router()
	if r == nil {
		c.W.Error(errNoLog)
		return
	}
	m := &store.ShardMap{Self: store.FirstShard}
	if r.Shards() == nil {
		m.Shards = []store.Shard{n.Alone()}
	} else {
		ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
		defer cancel()
		m = r.ListShards(ctx)
	}
	c.W.Array(len(m.Shards))
	for _, s := range m.Shards {
		nodes := make([]any, len(s.Nodes))
		for i, node := range s.Nodes {
			nodes[i] = resp.Map{"node", node.NodeID, "raft-addr", node.Addr, "client-addr", strings.Join(node.Clients, ","), "role", node.Role()}
		}
		c.W.Value(resp.Map{
			"id", s.ID, "cluster-id", s.ClusterID, "self", boolToInt(s.ID == m.Self), "slots", s.Slots, "planned", s.Planned,
			"keys", s.Keys, "memory", s.Memory, "max-memory", s.MaxMemory,
			"down", s.Down, "stalled", s.Stalled, "behind", boolToInt(s.Behind), "leaving", boolToInt(s.Leaving), "nodes", nodes,
		})
	}
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
