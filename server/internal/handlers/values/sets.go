package values

import (
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/internal/command"
)

var setRows = []commandRow{
	{"sadd", "0.2.0", -3, write, "key member [member ...]", "Adds members to a set and replies how many are new", sadd, first, writesValue},
	{"srem", "0.2.0", -3, free, "key member [member ...]", "Removes members of a set and replies how many were there", newRemoveMembersHandler(data.Set), first, writesValue},
	{"scard", "0.2.0", 2, read, "key", "Counts the members of a set", newLengthHandler(data.Set), first, readsMetadata},
	{"sismember", "0.2.0", 3, read, "key member", "Tells whether a set has a member", newMemberExistsHandler(data.Set), first, readsMetadata},
	{"smismember", "0.2.0", -3, read, "key member [member ...]", "Tells of each member whether a set has it", smismember, first, readsValue},
	{"smembers", "0.2.0", 2, command.ReadOnly | slow, "key", "Replies all members of a set", smembers, first, readsValue},
	{"spop", "0.2.0", -2, free, "key [count]", "Removes members of a set at random and replies them", spop, first, readsAndWrites},
	{"srandmember", "0.2.0", -2, command.ReadOnly | slow, "key [count]", "Replies members of a set at random", func(c *command.Ctx) { runRandomMember(c, data.Set, "") }, first, readsValue},
	{"sscan", "0.2.0", -3, command.ReadOnly | slow, "key cursor [MATCH pattern] [COUNT count]", "Replies all members of a set, in one step", func(c *command.Ctx) { runCollectionScan(c, data.Set) }, first, readsValue},
}

func sadd(c *command.Ctx) {
	v, _, ok := openValueForInsert(c, data.Set)
	if !ok {
		return
	}
	added := int64(0)
	for _, member := range c.Args[2:] {
		if v.Put(&data.Row{Text: member}) {
			added++
		}
	}
	if added == 0 || saveValue(c, c.Args[1], v) {
		c.W.Int(added)
	}
}

func smismember(c *command.Ctx) {
	v, _, ok := openValue(c, c.Args[1], data.Set)
	if !ok {
		return
	}
	c.W.Array(len(c.Args) - 2)
	for _, member := range c.Args[2:] {
		c.W.Int(foundAsInt(v.Get(member)))
	}
}

func smembers(c *command.Ctx) {
	if v, _, ok := openValue(c, c.Args[1], data.Set); ok {
		c.W.Set(v.Len())
		v.EachInOrder(func(row *data.Row) { c.W.Bulk(row.Text) })
	}
}

func spop(c *command.Ctx) {
	count, hasCount, ok := parsePopCount(c)
	if !ok {
		return
	}
	v, found, ok := openValue(c, c.Args[1], data.Set)
	if !ok {
		return
	}
	before := len(c.W.B)
	n := int(min(count, int64(v.Len())))
	switch {
	case hasCount:
		c.W.Set(n)
	case !found:
		c.W.Null()
	}
	if n == 0 {
		return
	}
	ranks := sampleDistinctIndexes(n, v.Len())
	pickRows(v, ranks, func(row *data.Row) { c.W.Bulk(row.Text) })
	v.RemoveAll(ranks)
	saveAfterReply(c, v, before)
}

// saveAfterReply saves a value after the command's reply was already written at offset replyStart. If saving fails,
// the error replaces that reply.
func saveAfterReply(c *command.Ctx, v *data.Value, replyStart int) {
	end := len(c.W.B)
	if !saveValue(c, c.Args[1], v) {
		c.W.B = append(c.W.B[:replyStart], c.W.B[end:]...)
	}
}

// parsePopCount reads how many rows SPOP and similar commands remove; by default 1. On failure it writes the error
// reply.
func parsePopCount(c *command.Ctx) (n int64, hasCount, ok bool) {
	switch len(c.Args) {
	case 2:
		return 1, false, true
	case 3:
		n, ok = parseNonNegativeArg(c, c.Args[2])
		return n, true, ok
	}
	c.W.Error(command.ErrSyntax)
	return 0, false, false
}

// parseNonNegativeArg reads a count of at least 0. On failure it writes the error reply.
func parseNonNegativeArg(c *command.Ctx, arg []byte) (n int64, ok bool) {
	if n, ok = parseInt(arg); !ok || n < 0 {
		c.W.Error(errNotPositive)
		return 0, false
	}
	return n, true
}
