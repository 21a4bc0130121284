package introspect

import (
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

func hasKeys(c *command.Command) bool { return c.FirstKey > 0 || c.Keys != nil }

// keySpecs returns a command's Redis 7 key specifications, which tell clients how to find the keys among the
// arguments.
func keySpecs(c *command.Command) []any {
	if !hasKeys(c) {
		return nil
	}
	flags := resp.Words{"RO", "access"}
	if c.Flags&command.Write != 0 {
		flags = resp.Words{"RW", "access", "update"}
	}
	step := func(kind string, spec ...any) resp.Map { return resp.Map{"type", kind, "spec", resp.Map(spec)} }
	var begin, find resp.Map
	switch {
	case c.Group == "scripts":
		begin, find = step("index", "index", 2), step("keynum", "keynumidx", 0, "firstkey", 1, "keystep", 1)
	case c.Keys != nil:
		begin, find = step("unknown"), step("unknown") // tells a client to use COMMAND GETKEYS
	default:
		last := c.LastKey
		if last > 0 {
			last -= c.FirstKey // in a key specification, lastkey is relative to the first key
		}
		begin, find = step("index", "index", c.FirstKey), step("range", "lastkey", last, "keystep", c.Step, "limit", 0)
	}
	return []any{resp.Map{"flags", flags, "begin_search", begin, "find_keys", find}}
}

// runCommandGetKeys implements COMMAND GETKEYS. Its errors use Redis's wording, which clients match.
func (s *Server) runCommandGetKeys(c *command.ConnCtx) {
	args := c.Args[2:]
	switch cmd := s.Commands.Called(args); {
	case cmd == nil:
		c.W.Error("ERR Invalid command specified")
	case !hasKeys(cmd):
		c.W.Error("ERR The command has no key arguments")
	case !cmd.Takes(len(args)):
		c.W.Error("ERR Invalid number of arguments specified for command")
	default:
		keys := extractKeys(cmd, args)
		if keys == nil {
			c.W.Error("ERR Invalid arguments specified for command")
			return
		}
		c.W.Array(len(keys))
		for _, key := range keys {
			c.W.Bulk(key)
		}
	}
}

// extractKeys returns the key arguments of a command, which must have keys.
func extractKeys(c *command.Command, args [][]byte) (keys [][]byte) {
	if c.Keys != nil {
		return c.Keys(args)
	}
	last := c.LastKey
	if last < 0 {
		last += len(args)
	}
	for i := c.FirstKey; i <= last; i += c.Step {
		keys = append(keys, args[i])
	}
	return keys
}
