package introspect

import (
	"math"

	"github.com/stint-dev/stint/server/command"
)

// replicaCommands ask for things that this server does not have: replicas and slots.
func replicaCommands() []command.Command {
	ok := func(c *command.ConnCtx) { c.W.OK() }
	refuse := func(c *command.ConnCtx) { c.W.Error(command.ErrNoCluster) }
	refused := func(name, syntax string, arity int) command.Command {
		return command.Command{Name: name, Syntax: syntax, Summary: "Replies an error: there are no slots", Arity: arity, Flags: command.Fast, Conn: refuse}
	}
	return []command.Command{
		{
			Name: "readonly", Group: "connection", Since: "0.1.0",
			Summary: "Replies OK: there is no replica to read from",
			Arity:   1, Flags: command.Fast, Conn: ok,
		},
		{
			Name: "readwrite", Group: "connection", Since: "0.1.0",
			Summary: "Replies OK: there is no replica to read from",
			Arity:   1, Flags: command.Fast, Conn: ok,
		},
		{
			Name: "role", Group: "server", Since: "0.1.0",
			Summary: "Replies master: there are no replicas",
			Arity:   1, Flags: command.Fast,
			Conn: func(c *command.ConnCtx) { c.W.Value([]any{"master", 0, []any{}}) },
		},
		{
			Name: "wait", Group: "server", Since: "0.1.0",
			Syntax:  "numreplicas timeout",
			Summary: "Replies 0 at once: there are no replicas",
			Arity:   3,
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
			// Clients look for these words to find out that there are no slots.
			Name: "cluster", Group: "cluster", Since: "0.1.0",
			Syntax:  "subcommand [argument ...]",
			Summary: "Replies an error, because a cluster of stint has no slots",
			Arity:   -2, Flags: command.Fast,
			Conn: refuse,
			Sub: []command.Command{
				refused("info", "", 2), refused("slots", "", 2), refused("shards", "", 2),
				refused("nodes", "", 2), refused("myid", "", 2), refused("keyslot", "key", 3),
			},
		},
	}
}
