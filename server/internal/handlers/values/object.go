package values

import (
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/internal/command"
)

// objectCommands are OBJECT and MEMORY, which Redis tools use to inspect values.
var objectCommands = []command.Command{
	{
		Name: "object", Group: "keys", Since: "0.2.0", Summary: "Tells how a value is held", Arity: -2,
		Traits: command.Traits{Categories: "-@keyspace", FamilyCategories: command.SlowInRedis},
		Sub: []command.Command{{
			Name: "encoding", Arity: 3, Flags: read, FirstKey: 2, LastKey: 2, Step: 1, Syntax: "key",
			Summary: "Replies what Redis would call the form of a value in memory", Run: runObjectEncoding,
			Traits: command.Traits{Access: command.AccessMetadata},
		}},
	},
	{
		Name: "memory", Group: "keys", Since: "0.2.0", Summary: "Tells what memory a key takes", Arity: -2,
		Traits: command.Traits{FamilyCategories: "-@keyspace -@fast +@slow"},
		Sub: []command.Command{{
			Name: "usage", Arity: -3, Flags: read, FirstKey: 2, LastKey: 2, Step: 1, Syntax: "key [SAMPLES count]",
			Summary: "Replies about how many bytes a key and its value take", Run: runMemoryUsage,
			Traits: command.Traits{Access: command.AccessMetadata},
		}},
	},
}

func runObjectEncoding(c *command.Ctx) {
	key := c.Args[2]
	if !c.Key(key) {
		return
	}
	t := c.Tx.Type(key)
	if t == 0 {
		if c.Tx.Exists(key) {
			c.W.BulkString("limiter")
		} else {
			c.W.Null()
		}
		return
	}
	v, _, err := c.Tx.Open(key, t)
	if err != nil {
		writeEngineError(c, err)
		return
	}
	longest := 0 // length of the longest element, field or value
	v.Each(0, min(v.Len(), 1024), false, func(r *data.Row) { longest = max(longest, len(r.Text), len(r.Value)) })
	small := v.Len() <= 128 && longest <= 64
	name := map[data.Type][2]string{
		data.List: {"listpack", "quicklist"}, data.Set: {"listpack", "hashtable"}, data.Hash: {"listpack", "hashtable"}, data.SortedSet: {"listpack", "skiplist"},
	}[t]
	_, number := data.ParseInt(v.Text())
	switch {
	case t == data.String && number:
		c.W.BulkString("int")
	case t == data.String && v.Len() <= 44:
		c.W.BulkString("embstr")
	case t == data.String:
		c.W.BulkString("raw")
	case small:
		c.W.BulkString(name[0])
	default:
		c.W.BulkString(name[1])
	}
}

func runMemoryUsage(c *command.Ctx) {
	key := c.Args[2]
	if !c.Key(key) {
		return
	}
	if n := c.Tx.Memory(key); n > 0 {
		c.W.Int(int64(n))
	} else {
		c.W.Null()
	}
}
