package values

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/command"
)

var hashRows = []row{
	{"hset", "0.2.0", -4, write, "key field value [field value ...]", "Sets fields of a hash and replies how many are new", hset, first, writesValue},
	{"hmset", "0.2.0", -4, write, "key field value [field value ...]", "Sets fields of a hash", hset, first, writesValue},
	{"hsetnx", "0.2.0", 4, write, "key field value", "Sets a field of a hash if it is not there", hsetnx, first, writesValue},
	{"hget", "0.2.0", 3, read, "key field", "Replies a field of a hash", hget, first, readsValue},
	{"hmget", "0.2.0", -3, read, "key field [field ...]", "Replies fields of a hash", hmget, first, readsValue},
	{"hgetall", "0.2.0", 2, command.ReadOnly | slow, "key", "Replies all fields of a hash with their values", func(c *command.Ctx) { hall(c, true, true) }, first, readsValue},
	{"hkeys", "0.2.0", 2, command.ReadOnly | slow, "key", "Replies the names of all fields of a hash", func(c *command.Ctx) { hall(c, true, false) }, first, readsValue},
	{"hvals", "0.2.0", 2, command.ReadOnly | slow, "key", "Replies the values of all fields of a hash", func(c *command.Ctx) { hall(c, false, true) }, first, readsValue},
	{"hdel", "0.2.0", -3, free, "key field [field ...]", "Removes fields of a hash and replies how many were there", removeTexts(data.Hash), first, writesValue},
	{"hlen", "0.2.0", 2, read, "key", "Counts the fields of a hash", length(data.Hash), first, readsMetadata},
	{"hexists", "0.2.0", 3, read, "key field", "Tells whether a hash has a field", has(data.Hash), first, readsMetadata},
	{"hstrlen", "0.2.0", 3, read, "key field", "Replies the length of a field's value", hstrlen, first, readsMetadata},
	{"hincrby", "0.2.0", 4, write, "key field increment", "Adds to a number in a field and replies it", hincrby, first, readsAndWrites},
	{"hincrbyfloat", "0.2.0", 4, write, "key field increment", "Adds to a number in a field that may have a fraction and replies it", hincrbyfloat, first, readsAndWrites},
	{"hrandfield", "0.2.0", -2, command.ReadOnly | slow, "key [count [WITHVALUES]]", "Replies fields of a hash at random", func(c *command.Ctx) { random(c, data.Hash, "WITHVALUES") }, first, readsValue},
	{"hscan", "0.2.0", -3, command.ReadOnly | slow, "key cursor [MATCH pattern] [COUNT count]", "Replies all fields of a hash with their values, in one step", func(c *command.Ctx) { scan(c, data.Hash) }, first, readsValue},
}

func hset(c *command.Ctx) {
	if len(c.Args)%2 != 0 {
		c.WrongArity()
		return
	}
	v, _, ok := openToAdd(c, data.Hash)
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
	case !save(c, c.Args[1], v):
	case c.Name() == "hmset":
		c.W.OK()
	default:
		c.W.Int(added)
	}
}

func hsetnx(c *command.Ctx) {
	v, _, ok := open(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	if _, there := v.Get(c.Args[2]); there {
		c.W.Int(0)
		return
	}
	v.Put(&data.Row{Text: c.Args[2], Value: c.Args[3]})
	if save(c, c.Args[1], v) {
		c.W.Int(1)
	}
}

func hget(c *command.Ctx) {
	if v, _, ok := open(c, c.Args[1], data.Hash); ok {
		field(c, v, c.Args[2])
	}
}

func field(c *command.Ctx, v *data.Value, name []byte) {
	if row, there := v.Get(name); there {
		c.W.Bulk(row.Value)
	} else {
		c.W.Null()
	}
}

func hmget(c *command.Ctx) {
	v, _, ok := open(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	c.W.Array(len(c.Args) - 2)
	for _, name := range c.Args[2:] {
		field(c, v, name)
	}
}

func hall(c *command.Ctx, fields, values bool) {
	v, _, ok := open(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	if fields && values {
		c.W.Map(v.Len())
	} else {
		c.W.Array(v.Len())
	}
	v.Each(0, v.Len(), false, func(row *data.Row) {
		if fields {
			c.W.Bulk(row.Text)
		}
		if values {
			c.W.Bulk(row.Value)
		}
	})
}

func hstrlen(c *command.Ctx) {
	if v, _, ok := open(c, c.Args[1], data.Hash); ok {
		row, _ := v.Get(c.Args[2])
		c.W.Int(int64(len(row.Value)))
	}
}

func hincrby(c *command.Ctx) {
	by, ok := number(c, c.Args[3])
	if !ok {
		return
	}
	v, _, ok := open(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	n := int64(0)
	if row, there := v.Get(c.Args[2]); there {
		if n, ok = integer(row.Value); !ok {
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
	if save(c, c.Args[1], v) {
		c.W.Int(sum)
	}
}

func hincrbyfloat(c *command.Ctx) {
	by, ok := longDouble(c.Args[3])
	if !ok {
		c.W.Error(errNotFloat)
		return
	}
	if by.IsInf() {
		c.W.Error("ERR value is NaN or Infinity")
		return
	}
	v, _, ok := open(c, c.Args[1], data.Hash)
	if !ok {
		return
	}
	row, there := v.Get(c.Args[2])
	sum, err := sumOf(row.Value, there, by, "ERR hash value is not a float")
	if err != "" {
		c.W.Error(err)
		return
	}
	v.Put(&data.Row{Text: c.Args[2], Value: sum})
	if save(c, c.Args[1], v) {
		c.W.Bulk(sum)
	}
}

// The following are for several types.

// length replies the number of rows.
func length(t data.Type) func(*command.Ctx) {
	return func(c *command.Ctx) {
		if v, _, ok := open(c, c.Args[1], t); ok {
			c.W.Int(int64(v.Len()))
		}
	}
}

// has replies whether there is a row with a text.
func has(t data.Type) func(*command.Ctx) {
	return func(c *command.Ctx) {
		if v, _, ok := open(c, c.Args[1], t); ok {
			c.W.Int(one(v.Get(c.Args[2])))
		}
	}
}

func one(_ data.Row, there bool) int64 {
	if there {
		return 1
	}
	return 0
}

// removeTexts removes rows by their texts and replies how many there were.
func removeTexts(t data.Type) func(*command.Ctx) {
	return func(c *command.Ctx) {
		v, _, ok := open(c, c.Args[1], t)
		if !ok {
			return
		}
		n := int64(0)
		for _, text := range c.Args[2:] {
			if rank, there := v.Rank(text); there {
				v.Remove(rank, 1)
				n++
			}
		}
		if n == 0 || save(c, c.Args[1], v) {
			c.W.Int(n)
		}
	}
}

// random is HRANDFIELD, SRANDMEMBER and ZRANDMEMBER. with is the option that adds values or scores, or empty.
func random(c *command.Ctx, t data.Type, with string) {
	count, ok := int64(1), true
	if len(c.Args) > 2 {
		if count, ok = number(c, c.Args[2]); !ok {
			return
		}
	}
	both := len(c.Args) == 4 && with != "" && is(c.Args[3], with)
	if len(c.Args) > 4 || (len(c.Args) == 4 && !both) {
		c.W.Error(command.ErrSyntax)
		return
	}
	if count < -maxRepeated {
		c.W.Error("ERR value is out of range")
		return
	}
	v, found, ok := open(c, c.Args[1], t)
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
		rowsOf(c, t, int(-count), both)
		drawRows(v, int(-count), func(row *data.Row) { element(c, t, row, both) })
		return
	}
	ranks := distinct(int(min(count, int64(v.Len()))), v.Len())
	rowsOf(c, t, len(ranks), both)
	v.Pick(ranks, func(row *data.Row) { element(c, t, row, both) })
}

// drawRows calls f with n rows, each drawn independently. Pick wants them sorted, so they are fetched in
// batches and shuffled.
func drawRows(v *data.Value, n int, f func(*data.Row)) {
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

// maxRepeated limits how many rows a negative count can ask for.
const maxRepeated = 1 << 20

// distinct chooses n of the numbers below size at random, and returns them in ascending order. For few it is
// Floyd's algorithm, which takes n steps, however large size is.
func distinct(n, size int) []int {
	if n > size/8 { // selection sampling, because the map would be far larger than the value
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

// rowsOf begins an array of rows, alone or with their values or scores. In RESP3 those are pairs.
func rowsOf(c *command.Ctx, t data.Type, n int, both bool) {
	if both && !c.W.Pairs() {
		n *= 2
	}
	c.W.Array(n)
}

// element writes one row of such an array.
func element(c *command.Ctx, t data.Type, row *data.Row, both bool) {
	if both && c.W.Pairs() {
		c.W.Array(2)
	}
	c.W.Bulk(row.Text)
	if both && t == data.SortedSet {
		c.W.Double(row.Score)
	} else if both {
		c.W.Bulk(row.Value)
	}
}

// scan is HSCAN, SSCAN and ZSCAN. It replies all rows at once, so the cursor is always 0. COUNT is only a
// hint, and the reply is as large as that of HGETALL.
func scan(c *command.Ctx, t data.Type) {
	if _, ok := command.ParseNumber(c.Args[2], 1<<64-1); !ok {
		c.W.Error(command.ErrCursor)
		return
	}
	var pattern []byte
	for opts := c.Args[3:]; len(opts) > 0; opts = opts[2:] {
		switch {
		case len(opts) > 1 && is(opts[0], "MATCH"):
			pattern = opts[1]
			if len(pattern) > command.MaxPattern {
				c.W.Error(command.ErrPattern(pattern))
				return
			}
		case len(opts) > 1 && is(opts[0], "COUNT"):
			if n, ok := number(c, opts[1]); !ok {
				return
			} else if n < 1 {
				c.W.Error(command.ErrSyntax)
				return
			}
		default:
			c.W.Error(command.ErrSyntax)
			return
		}
	}
	v, _, ok := open(c, c.Args[1], t)
	if !ok {
		return
	}
	matches := func(row *data.Row) bool { return pattern == nil || command.Match(pattern, row.Text) }
	n := 0
	v.Each(0, v.Len(), false, func(row *data.Row) {
		if matches(row) {
			n++
		}
	})
	c.W.Array(2)
	c.W.BulkString("0")
	if t != data.Set {
		n *= 2
	}
	c.W.Array(n)
	v.Each(0, v.Len(), false, func(row *data.Row) {
		if !matches(row) {
			return
		}
		c.W.Bulk(row.Text)
		switch t {
		case data.Hash:
			c.W.Bulk(row.Value)
		case data.SortedSet:
			c.W.BulkDouble(row.Score)
		}
	})
}
