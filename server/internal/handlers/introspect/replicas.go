package introspect

import (
	"math"

	"github.com/stint-dev/stint/server/internal/command"
)

// replicaCommands defines stubs for Redis's replica and slot commands, because the ordinary port exposes neither
// replicas nor slots. On the Cluster port, discovery.Client replies instead.
func replicaCommands() []command.Command {
	ok := func(c *command.ConnCtx) { c.W.OK() }
	reject := func(c *command.ConnCtx) { c.W.Error(command.ErrNoCluster) }
	rejected := func(name, syntax, summary string, arity int) command.Command {
		return command.Command{Name: name, Syntax: syntax, Summary: summary, Arity: arity, Flags: command.Fast, Conn: reject}
	}
	return []command.Command{
		{
			Name: "readonly", Group: "connection", Since: "0.1.0",
			Summary: "On the Cluster port, lets a follower forward reads instead of replying MOVED",
			Arity:   1, Flags: command.Fast, Conn: ok,
		},
		{
			Name: "readwrite", Group: "connection", Since: "0.1.0",
			Summary: "Undoes READONLY",
			Arity:   1, Flags: command.Fast, Conn: ok,
		},
		{
			Name: "asking", Group: "connection", Since: "0.3.0",
			Summary: "Replies OK on the Cluster port: there are no ASK redirects",
			Arity:   1, Flags: command.Fast, Conn: reject,
		},
		{
			Name: "role", Group: "server", Since: "0.1.0",
			Summary: "Replies master: there are no replicas",
			Arity:   1, Flags: command.Fast,
			Traits: command.Traits{Categories: command.Dangerous},
			Conn:   func(c *command.ConnCtx) { c.W.Value([]any{"master", 0, []any{}}) },
		},
		{
			Name: "wait", Group: "server", Since: "0.1.0",
			Syntax:  "numreplicas timeout",
			Summary: "Replies 0 immediately: there are no replicas",
			Arity:   3,
			Traits:  command.Traits{Categories: "+@connection +@blocking"},
			Conn: func(c *command.ConnCtx) {
				for _, arg := range c.Args[1:] {
					if _, ok := command.ParseNumber(arg, math.MaxInt64); !ok {
						c.W.Error(errNotInteger)
						return
					}
				}
				c.W.Int(0)
			},
		},
		{
			// Clients match the text of command.ErrNoCluster to detect that cluster mode is off.
			Name: "cluster", Group: "cluster", Since: "0.3.0",
			Syntax:  "subcommand [argument ...]",
			Summary: "Describes the shards to Redis Cluster clients on the port of --cluster-addr, and replies an error on others",
			Arity:   -2, Flags: command.Fast,
			Traits: command.Traits{FamilyCategories: command.SlowInRedis, Sidecar: true},
			Conn:   reject,
			Sub: []command.Command{
				rejected("info", "", "Counts slots, nodes and masters", 2),
				rejected("slots", "", "Lists the ranges of slots with their nodes, the master first", 2),
				rejected("shards", "", "Lists the shards with their slots and nodes", 2),
				rejected("nodes", "", "Lists the nodes, one on each line", 2),
				rejected("myid", "", "Replies the ID of this node in those lists", 2),
				rejected("myshardid", "", "Replies an ID that the nodes of this shard share", 2),
				rejected("keyslot", "key", "Replies the hash slot that clients compute for a key", 3),
			},
		},
	}
}
