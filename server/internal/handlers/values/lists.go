package values

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

var listRows = []commandRow{
	{"lpush", "0.2.0", -3, write, "key element [element ...]", "Puts elements before a list, one after the other, and replies its length", newPushHandler(true, false), first, writesValue},
	{"rpush", "0.2.0", -3, write, "key element [element ...]", "Puts elements behind a list and replies its length", newPushHandler(false, false), first, writesValue},
	{"lpushx", "0.2.0", -3, write, "key element [element ...]", "Does what LPUSH does if the list is there", newPushHandler(true, true), first, writesValue},
	{"rpushx", "0.2.0", -3, write, "key element [element ...]", "Does what RPUSH does if the list is there", newPushHandler(false, true), first, writesValue},
	{"lpop", "0.2.0", -2, free, "key [count]", "Removes the first elements of a list and replies them", newPopHandler(true), first, readsAndWrites},
	{"rpop", "0.2.0", -2, free, "key [count]", "Removes the last elements of a list and replies them", newPopHandler(false), first, readsAndWrites},
	{"llen", "0.2.0", 2, read, "key", "Counts the elements of a list", newLengthHandler(data.List), first, readsMetadata},
	{"lindex", "0.2.0", 3, read, "key index", "Replies an element of a list", lindex, first, slowInRedis(readsValue)},
	{"lrange", "0.2.0", 4, command.ReadOnly | slow, "key start stop", "Replies a part of a list", lrange, first, readsValue},
	{"ltrim", "0.2.0", 4, free, "key start stop", "Removes all but a part of a list", ltrim, first, slowInRedis(writesValue)},
	{"lset", "0.2.0", 4, write, "key index element", "Changes an element of a list", lset, first, slowInRedis(writesValue)},
	{"lrem", "0.2.0", 4, command.Write | slow, "key count element", "Removes equal elements of a list and replies how many", lrem, first, writesValue},
	{"linsert", "0.2.0", 5, command.Write | command.DenyOOM | slow, "key BEFORE|AFTER pivot element", "Puts an element next to another one and replies the length of the list", linsert, first, writesValue},
	{"lpos", "0.2.0", -3, command.ReadOnly | slow, "key element [RANK rank] [COUNT num-matches] [MAXLEN len]", "Finds an element of a list", lpos, first, readsValue},
	{"lmove", "0.2.0", 5, write, "key newkey LEFT|RIGHT LEFT|RIGHT", "Moves an element from one list to another", lmove, firstTwo, slowInRedis(movesValue)},
	{"rpoplpush", "0.2.0", 3, write, "key newkey", "Moves the last element of a list before another", rpoplpush, firstTwo, slowInRedis(movesValue)},
}

func newPushHandler(left, onlyIfExists bool) func(*command.Ctx) {
	return func(c *command.Ctx) {
		v, found, ok := openValueForInsert(c, data.List)
		if !ok {
			return
		}
		if onlyIfExists && !found {
			c.W.Int(0)
			return
		}
		v.Push(left, c.Args[2:]...)
		n := v.Len()
		if saveValue(c, c.Args[1], v) {
			c.W.Int(int64(n))
		}
	}
}

func newPopHandler(left bool) func(*command.Ctx) {
	return func(c *command.Ctx) {
		if len(c.Args) > 3 {
			c.WrongArity()
			return
		}
		count, hasCount, ok := parsePopCount(c)
		if !ok {
			return
		}
		v, found, ok := openValue(c, c.Args[1], data.List)
		switch {
		case !ok:
			return
		case !found && hasCount:
			c.W.NullArray()
			return
		case !found:
			c.W.Null()
			return
		}
		before := len(c.W.B)
		n := int(min(count, int64(v.Len())))
		if hasCount {
			c.W.Array(n)
		}
		if n == 0 {
			return
		}
		from := 0
		if left {
			v.Each(0, n, false, func(row *data.Row) { c.W.Bulk(row.Text) })
		} else {
			from = v.Len() - n
			v.Each(v.Len()-1, n, true, func(row *data.Row) { c.W.Bulk(row.Text) })
		}
		v.Remove(from, n)
		saveAfterReply(c, v, before)
	}
}

func lindex(c *command.Ctx) {
	i, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.List)
	if !ok {
		return
	}
	i = normalizeIndex(i, v.Len())
	if i < 0 || i >= int64(v.Len()) {
		c.W.Null()
		return
	}
	c.W.Bulk(v.At(int(i)).Text)
}

// openListRange opens the list, and converts the start and stop arguments to an offset and a length. On failure it
// writes the error reply.
func openListRange(c *command.Ctx) (v *data.Value, from, n int, ok bool) {
	first, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return nil, 0, 0, false
	}
	last, ok := parseIntArg(c, c.Args[3])
	if !ok {
		return nil, 0, 0, false
	}
	v, _, ok = openValue(c, c.Args[1], data.List)
	if ok {
		from, n = normalizeRange(first, last, v.Len())
	}
	return v, from, n, ok
}

func lrange(c *command.Ctx) {
	if v, from, n, ok := openListRange(c); ok {
		c.W.Array(n)
		v.Each(from, n, false, func(row *data.Row) { c.W.Bulk(row.Text) })
	}
}

func ltrim(c *command.Ctx) {
	v, from, n, ok := openListRange(c)
	if !ok {
		return
	}
	if n < v.Len() {
		v.Remove(from+n, v.Len()-from-n)
		v.Remove(0, from)
		if !saveValue(c, c.Args[1], v) {
			return
		}
	}
	c.W.OK()
}

func lset(c *command.Ctx) {
	v, found, ok := openValue(c, c.Args[1], data.List)
	if !ok {
		return
	}
	if !found {
		c.W.Error(errNoSuchKey)
		return
	}
	i, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return
	}
	i = normalizeIndex(i, v.Len())
	if i < 0 || i >= int64(v.Len()) {
		c.W.Error(errIndex)
		return
	}
	v.Replace(int(i), c.Args[3])
	if saveValue(c, c.Args[1], v) {
		c.W.OK()
	}
}

// forEachListMatch calls f with the index of each list entry that equals element, until f returns false. It
// examines up to maxLen entries, starting at the end if reverse is set.
func forEachListMatch(v *data.Value, element []byte, reverse bool, maxLen int, f func(at int) bool) {
	at, step := 0, 1
	if reverse {
		at, step = v.Len()-1, -1
	}
	more := true
	v.Each(at, maxLen, reverse, func(row *data.Row) {
		if more && bytes.Equal(row.Text, element) {
			more = f(at)
		}
		at += step
	})
}

func lrem(c *command.Ctx) {
	count, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.List)
	if !ok {
		return
	}
	var indexes []int
	forEachListMatch(v, c.Args[3], count < 0, v.Len(), func(at int) bool {
		indexes = append(indexes, at)
		return count == 0 || int64(len(indexes)) != max(count, -count)
	})
	slices.Sort(indexes)
	v.RemoveAll(indexes)
	if len(indexes) == 0 || saveValue(c, c.Args[1], v) {
		c.W.Int(int64(len(indexes)))
	}
}

func linsert(c *command.Ctx) {
	after := isOption(c.Args[2], "AFTER")
	if !after && !isOption(c.Args[2], "BEFORE") {
		c.W.Error(command.ErrSyntax)
		return
	}
	v, found, ok := openValue(c, c.Args[1], data.List)
	if !ok {
		return
	}
	at := -1
	forEachListMatch(v, c.Args[3], false, v.Len(), func(place int) bool {
		at = place
		return false
	})
	switch {
	case !found:
		c.W.Int(0)
		return
	case at < 0:
		c.W.Int(-1)
		return
	case after:
		at++
	}
	v.Insert(at, c.Args[4])
	n := v.Len()
	if saveValue(c, c.Args[1], v) {
		c.W.Int(int64(n))
	}
}

func lpos(c *command.Ctx) {
	rank, count, maxLen := int64(1), int64(-1), int64(0)
	for opts := c.Args[3:]; len(opts) > 0; opts = opts[2:] {
		if len(opts) == 1 {
			c.W.Error(command.ErrSyntax)
			return
		}
		n, ok := parseInt(opts[1])
		switch {
		case isOption(opts[0], "RANK"):
			if !ok {
				c.W.Error(errNotInteger)
				return
			}
			if n == 0 {
				c.W.Error("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list")
				return
			}
			rank = n
		case isOption(opts[0], "COUNT"):
			if !ok || n < 0 {
				c.W.Error("ERR COUNT can't be negative")
				return
			}
			count = n
		case isOption(opts[0], "MAXLEN"):
			if !ok || n < 0 {
				c.W.Error("ERR MAXLEN can't be negative")
				return
			}
			maxLen = n
		default:
			c.W.Error(command.ErrSyntax)
			return
		}
	}
	v, _, ok := openValue(c, c.Args[1], data.List)
	if !ok {
		return
	}
	if maxLen == 0 || maxLen > int64(v.Len()) {
		maxLen = int64(v.Len())
	}
	skip := max(rank, -rank) - 1
	var indexes resp.Writer
	n := 0
	forEachListMatch(v, c.Args[2], rank < 0, int(maxLen), func(at int) bool {
		if skip > 0 {
			skip--
			return true
		}
		indexes.Int(int64(at))
		n++
		return (count == 0 || int64(n) < count) && (c.W.Max == 0 || len(indexes.B) <= c.W.Max)
	})
	if count >= 0 {
		c.W.Array(n)
	} else if n == 0 {
		c.W.Null()
	}
	c.W.B = append(c.W.B, indexes.B...)
}

func lmove(c *command.Ctx) {
	var left [2]bool
	for i, word := range c.Args[3:5] {
		left[i] = isOption(word, "LEFT")
		if !left[i] && !isOption(word, "RIGHT") {
			c.W.Error(command.ErrSyntax)
			return
		}
	}
	moveListElement(c, left[0], left[1])
}

func rpoplpush(c *command.Ctx) { moveListElement(c, false, true) }

func moveListElement(c *command.Ctx, fromLeft, toLeft bool) {
	if !c.Keys(c.Args[1:3]) {
		return
	}
	v, found, ok := openValue(c, c.Args[1], data.List)
	if !ok {
		return
	}
	if !found {
		c.W.Null()
		return
	}
	from := 0
	if !fromLeft {
		from = v.Len() - 1
	}
	element := bytes.Clone(v.At(from).Text)
	if string(c.Args[1]) == string(c.Args[2]) {
		v.Remove(from, 1)
		v.Push(toLeft, element)
		if saveValue(c, c.Args[1], v) {
			c.W.Bulk(element)
		}
		return
	}
	moved := c.Tx.Savepoint(func() bool {
		to, _, ok := openValue(c, c.Args[2], data.List)
		if !ok {
			return false
		}
		to.Push(toLeft, element)
		if !saveValue(c, c.Args[2], to) {
			return false
		}
		v, _, ok := openValue(c, c.Args[1], data.List)
		if !ok {
			return false
		}
		v.Remove(from, 1)
		return saveValue(c, c.Args[1], v)
	})
	if moved {
		c.W.Bulk(element)
	}
}
