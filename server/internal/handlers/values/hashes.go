package values

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/command"
)

var hashRows = []commandRow{
	{"hset", "0.2.0", -4, write, "key field value [field value ...]", "Sets fields of a hash and replies how many are new", hset, first, writesValue},
	{"hmset", "0.2.0", -4, write, "key field value [field value ...]", "Sets fields of a hash", hset, first, writesValue},
	{"hsetnx", "0.2.0", 4, write, "key field value", "Sets a field of a hash if it is not there", hsetnx, first, writesValue},
	{"hget", "0.2.0", 3, read, "key field", "Replies a field of a hash", hget, first, readsValue},
	{"hmget", "0.2.0", -3, read, "key field [field ...]", "Replies fields of a hash", hmget, first, readsValue},
	{"hgetall", "0.2.0", 2, command.ReadOnly | slow, "key", "Replies all fields of a hash with their values", func(c *command.Ctx) { writeHashContents(c, true, true) }, first, readsValue},
	{"hkeys", "0.2.0", 2, command.ReadOnly | slow, "key", "Replies the names of all fields of a hash", func(c *command.Ctx) { writeHashContents(c, true, false) }, first, readsValue},
	{"hvals", "0.2.0", 2, command.ReadOnly | slow, "key", "Replies the values of all fields of a hash", func(c *command.Ctx) { writeHashContents(c, false, true) }, first, readsValue},
	{"hdel", "0.2.0", -3, free, "key field [field ...]", "Removes fields of a hash and replies how many were there", newRemoveMembersHandler(data.Hash), first, writesValue},
	{"hlen", "0.2.0", 2, read, "key", "Counts the fields of a hash", newLengthHandler(data.Hash), first, readsMetadata},
	{"hexists", "0.2.0", 3, read, "key field", "Tells whether a hash has a field", newMemberExistsHandler(data.Hash), first, readsMetadata},
	{"hstrlen", "0.2.0", 3, read, "key field", "Replies the length of a field's value", hstrlen, first, readsMetadata},
	{"hincrby", "0.2.0", 4, write, "key field increment", "Adds to a number in a field and replies it", hincrby, first, readsAndWrites},
	{"hincrbyfloat", "0.2.0", 4, write, "key field increment", "Adds to a number in a field that may have a fraction and replies it", hincrbyfloat, first, readsAndWrites},
	{"hrandfield", "0.2.0", -2, command.ReadOnly | slow, "key [count [WITHVALUES]]", "Replies fields of a hash at random", func(c *command.Ctx) { runRandomMember(c, data.Hash, "WITHVALUES") }, first, readsValue},
	{"hscan", "0.2.0", -3, command.ReadOnly | slow, "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Replies all fields of a hash with their values, in one step", func(c *command.Ctx) { runCollectionScan(c, data.Hash) }, first, readsValue},
}

func hset(c *command.Ctx) {
	if len(c.Args)%2 != 0 {
		c.WrongArity()
		return
	}
	v, _, ok := openValueForInsert(c, data.Hash)
	if !ok {
		return
	}
	added := int64(0)
	for i := 2; i < len(c.Args); i += 2 {
		if v.Put(&data.Row{Text: c.Args[i], Value: c.Args[i+1]}) {
			added++
		}
	}
	switch {
	case !saveValue(c, c.Args[1], v):
	case c.Name() == "hmset":
		c.W.OK()
	default:
		c.W.Int(added)
	}
}

func hsetnx(c *command.Ctx) {
	v, _, ok := openValue(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	if _, exists := v.Get(c.Args[2]); exists {
		c.W.Int(0)
		return
	}
	v.Put(&data.Row{Text: c.Args[2], Value: c.Args[3]})
	if saveValue(c, c.Args[1], v) {
		c.W.Int(1)
	}
}

func hget(c *command.Ctx) {
	if v, _, ok := openValue(c, c.Args[1], data.Hash); ok {
		writeHashField(c, v, c.Args[2])
	}
}

func writeHashField(c *command.Ctx, v *data.Value, name []byte) {
	if row, exists := v.Get(name); exists {
		c.W.Bulk(row.Value)
	} else {
		c.W.Null()
	}
}

func hmget(c *command.Ctx) {
	v, _, ok := openValue(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	c.W.Array(len(c.Args) - 2)
	for _, name := range c.Args[2:] {
		writeHashField(c, v, name)
	}
}

func writeHashContents(c *command.Ctx, fields, values bool) {
	v, _, ok := openValue(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	if fields && values {
		c.W.Map(v.Len())
	} else {
		c.W.Array(v.Len())
	}
	v.EachInOrder(func(row *data.Row) {
		if fields {
			c.W.Bulk(row.Text)
		}
		if values {
			c.W.Bulk(row.Value)
		}
	})
}

func hstrlen(c *command.Ctx) {
	if v, _, ok := openValue(c, c.Args[1], data.Hash); ok {
		row, _ := v.Get(c.Args[2])
		c.W.Int(int64(len(row.Value)))
	}
}

func hincrby(c *command.Ctx) {
	by, ok := parseIntArg(c, c.Args[3])
	if !ok {
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	n := int64(0)
	if row, exists := v.Get(c.Args[2]); exists {
		if n, ok = parseInt(row.Value); !ok {
			c.W.Error("ERR hash value is not an integer")
			return
		}
	}
	sum := n + by
	if by > 0 != (sum > n) && by != 0 {
		c.W.Error(errOverflow)
		return
	}
	var digits [20]byte
	v.Put(&data.Row{Text: c.Args[2], Value: data.AppendInt(digits[:0], sum)})
	if saveValue(c, c.Args[1], v) {
		c.W.Int(sum)
	}
}

func hincrbyfloat(c *command.Ctx) {
	by, ok := parseLongDouble(c.Args[3])
	if !ok {
		c.W.Error(errNotFloat)
		return
	}
	if by.IsInf() {
		c.W.Error("ERR value is NaN or Infinity")
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	row, exists := v.Get(c.Args[2])
	sum, err := addToFloatText(row.Value, exists, by, "ERR hash value is not a float")
	if err != "" {
		c.W.Error(err)
		return
	}
	v.Put(&data.Row{Text: c.Args[2], Value: sum})
	if saveValue(c, c.Args[1], v) {
		c.W.Bulk(sum)
	}
}

// The following functions are shared by several collection types.

// newLengthHandler returns a handler that replies with the number of elements in a value of type t.
func newLengthHandler(t data.Type) func(*command.Ctx) {
	return func(c *command.Ctx) {
		if v, _, ok := openValue(c, c.Args[1], t); ok {
			c.W.Int(int64(v.Len()))
		}
	}
}

// newMemberExistsHandler returns the handler for HEXISTS or SISMEMBER.
func newMemberExistsHandler(t data.Type) func(*command.Ctx) {
	return func(c *command.Ctx) {
		if v, _, ok := openValue(c, c.Args[1], t); ok {
			c.W.Int(foundAsInt(v.Get(c.Args[2])))
		}
	}
}

func foundAsInt(_ data.Row, exists bool) int64 {
	if exists {
		return 1
	}
	return 0
}

// newRemoveMembersHandler returns a handler that removes the named fields or members, and replies with the number
// removed.
func newRemoveMembersHandler(t data.Type) func(*command.Ctx) {
	return func(c *command.Ctx) {
		v, _, ok := openValue(c, c.Args[1], t)
		if !ok {
			return
		}
		n := int64(0)
		for _, text := range c.Args[2:] {
			if rank, exists := v.Rank(text); exists {
				v.Remove(rank, 1)
				n++
			}
		}
		if n == 0 || saveValue(c, c.Args[1], v) {
			c.W.Int(n)
		}
	}
}

// runRandomMember implements HRANDFIELD, SRANDMEMBER and ZRANDMEMBER. withOption is the keyword that adds values or
// scores, or "" if the command has none.
func runRandomMember(c *command.Ctx, t data.Type, withOption string) {
	count, ok := int64(1), true
	if len(c.Args) > 2 {
		if count, ok = parseIntArg(c, c.Args[2]); !ok {
			return
		}
	}
	withValues := len(c.Args) == 4 && withOption != "" && isOption(c.Args[3], withOption)
	if len(c.Args) > 4 || (len(c.Args) == 4 && !withValues) {
		c.W.Error(command.ErrSyntax)
		return
	}
	if count < -maxRepeated {
		c.W.Error("ERR value is out of range")
		return
	}
	v, found, ok := openValue(c, c.Args[1], t)
	switch {
	case !ok:
		return
	case len(c.Args) == 2 && !found:
		c.W.Null()
		return
	case len(c.Args) == 2:
		c.W.Bulk(v.At(rand.IntN(v.Len())).Text)
		return
	case !found || count == 0:
		c.W.Array(0)
		return
	}
	if count < 0 {
		writeRowsHeader(c, t, int(-count), withValues)
		sampleWithReplacement(v, int(-count), func(row *data.Row) { writeRow(c, t, row, withValues) })
		return
	}
	ranks := sampleDistinctIndexes(int(min(count, int64(v.Len()))), v.Len())
	writeRowsHeader(c, t, len(ranks), withValues)
	pickRows(v, ranks, func(row *data.Row) { writeRow(c, t, row, withValues) })
}

// pickRows is like Value.Pick for distinct ranks. A sample of all rows comes in their usual order, as in Redis.
func pickRows(v *data.Value, ranks []int, f func(*data.Row)) {
	if len(ranks) == v.Len() {
		v.EachInOrder(f)
	} else {
		v.Pick(ranks, f)
	}
}

// sampleWithReplacement calls f with n rows, each chosen independently at random. Value.Pick needs sorted indexes,
// so the rows are fetched in batches and then shuffled.
func sampleWithReplacement(v *data.Value, n int, f func(*data.Row)) {
	const batch = 4096
	ranks, rows := make([]int, min(n, batch)), make([]data.Row, 0, min(n, batch))
	for ; n > 0; n -= batch {
		ranks, rows = ranks[:min(n, batch)], rows[:0]
		for i := range ranks {
			ranks[i] = rand.IntN(v.Len())
		}
		slices.Sort(ranks)
		v.Pick(ranks, func(row *data.Row) { rows = append(rows, *row) })
		for _, i := range rand.Perm(len(rows)) {
			f(&rows[i])
		}
	}
}

// maxRepeated limits how many elements SRANDMEMBER and the like return for a negative count, which allows repeats.
const maxRepeated = 1 << 20

// sampleDistinctIndexes returns n distinct random numbers below size, in ascending order. For a small n it uses
// Floyd's algorithm, which takes n steps regardless of size.
func sampleDistinctIndexes(n, size int) []int {
	if n > size/8 { // use selection sampling, because Floyd's map would be far larger than the collection itself
		ranks := make([]int, 0, n)
		for i := 0; len(ranks) < n; i++ {
			if rand.IntN(size-i) < n-len(ranks) {
				ranks = append(ranks, i)
			}
		}
		return ranks
	}
	chosen := make(map[int]bool, n)
	for i := size - n; i < size; i++ {
		if r := rand.IntN(i + 1); chosen[r] {
			chosen[i] = true
		} else {
			chosen[r] = true
		}
	}
	return slices.Sorted(maps.Keys(chosen))
}

// writeRowsHeader writes the array header for n rows. With values or scores, each row is a nested pair in RESP3,
// and two elements in RESP2.
func writeRowsHeader(c *command.Ctx, t data.Type, n int, withValues bool) {
	if withValues && !c.W.Pairs() {
		n *= 2
	}
	c.W.Array(n)
}

// writeRow writes one row of an array started by writeRowsHeader.
func writeRow(c *command.Ctx, t data.Type, row *data.Row, withValues bool) {
	if withValues && c.W.Pairs() {
		c.W.Array(2)
	}
	c.W.Bulk(row.Text)
	if withValues && t == data.SortedSet {
		c.W.Double(row.Score)
	} else if withValues {
		c.W.Bulk(row.Value)
	}
}

// runCollectionScan implements HSCAN, SSCAN and ZSCAN. It returns all rows in one reply, like HGETALL, so the
// cursor is always 0. COUNT is only a hint, and is ignored.
func runCollectionScan(c *command.Ctx, t data.Type) {
	if _, ok := command.ParseNumber(c.Args[2], 1<<64-1); !ok {
		c.W.Error(command.ErrCursor)
		return
	}
	var pattern []byte
	withValues := t != data.Set
	for opts := c.Args[3:]; len(opts) > 0; {
		switch {
		case len(opts) > 1 && isOption(opts[0], "MATCH"):
			pattern = opts[1]
			if len(pattern) > input.MaxPattern {
				c.W.Error(command.ErrPattern(pattern))
				return
			}
			opts = opts[2:]
		case len(opts) > 1 && isOption(opts[0], "COUNT"):
			if n, ok := parseIntArg(c, opts[1]); !ok {
				return
			} else if n < 1 {
				c.W.Error(command.ErrSyntax)
				return
			}
			opts = opts[2:]
		case isOption(opts[0], "NOVALUES"):
			if t != data.Hash {
				c.W.Error("ERR NOVALUES option can only be used in HSCAN")
				return
			}
			withValues = false
			opts = opts[1:]
		default:
			c.W.Error(command.ErrSyntax)
			return
		}
	}
	v, _, ok := openValue(c, c.Args[1], t)
	if !ok {
		return
	}
	matches := func(row *data.Row) bool { return pattern == nil || input.MatchGlob(pattern, row.Text) }
	n := 0
	v.Each(0, v.Len(), false, func(row *data.Row) {
		if matches(row) {
			n++
		}
	})
	c.W.Array(2)
	c.W.BulkString("0")
	if withValues {
		n *= 2
	}
	c.W.Array(n)
	v.EachInOrder(func(row *data.Row) {
		if !matches(row) {
			return
		}
		c.W.Bulk(row.Text)
		if t == data.SortedSet {
			c.W.BulkDouble(row.Score)
		} else if withValues {
			c.W.Bulk(row.Value)
		}
	})
}
