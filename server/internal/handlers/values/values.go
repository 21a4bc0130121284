// Package values implements the Redis commands on strings, counters, hashes, lists, sets and sorted sets. Rate
// limiter libraries that keep their state in Redis get the same replies and errors here.
//
// The commands are functions on an engine.Tx, like the commands on limits. Package engine/data changes the values;
// this package parses arguments and writes replies.
package values

import (
	"math"
	"slices"
	"strconv"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/internal/command"
)

// Commands returns this package's commands, in groups for command.NewTable.
func Commands() [][]command.Command {
	return [][]command.Command{
		buildCommandGroup("strings", stringRows), buildCommandGroup("keys", keyRows), buildCommandGroup("hashes", hashRows),
		buildCommandGroup("lists", listRows), buildCommandGroup("sets", setRows), buildCommandGroup("sorted sets", sortedSetRows),
		objectCommands,
	}
}

// commandRow is a compact form of command.Command, with only the fields that vary in this package. The command's
// first argument is its key, unless the keys field says otherwise.
type commandRow struct {
	name    string
	since   string // the first release that has the command
	arity   int
	flags   command.Flags
	syntax  string
	summary string
	run     func(*command.Ctx)
	keys    keyLayout
	traits  command.Traits
}

// keyLayout says which arguments are keys.
type keyLayout uint8

const (
	first    keyLayout = iota
	noKey              // the command has no keys
	firstTwo           // the first two arguments
	all                // all arguments
	pairs              // every second argument: key value key value …
)

// Common combinations of command flags.
const (
	read  = command.ReadOnly | command.Fast
	write = command.Write | command.DenyOOM | command.Fast
	free  = command.Write | command.Fast // a write that needs no additional memory
	slow  = command.Slow
)

// Common command traits: see command.Access.
var (
	readsValue     = command.Traits{Access: command.AccessRead}
	readsMetadata  = command.Traits{Access: command.AccessMetadata}
	writesValue    = command.Traits{Access: command.AccessWrite}
	readsAndWrites = command.Traits{Access: command.AccessReadWrite}
	movesValue     = command.Traits{Access: command.AccessMove}
)

// slowInRedis puts a command with the Fast flag into the ACL category @slow, to match Redis.
func slowInRedis(t command.Traits) command.Traits {
	t.Categories = command.SlowInRedis
	return t
}

func buildCommandGroup(group string, rows []commandRow) (list []command.Command) {
	for _, r := range rows {
		c := command.Command{
			Name: r.name, Group: group, Since: r.since, Arity: r.arity, Flags: r.flags, Traits: r.traits,
			Syntax: r.syntax, Summary: r.summary, Run: r.run, FirstKey: 1, LastKey: 1, Step: 1,
		}
		switch r.keys {
		case noKey:
			c.FirstKey, c.LastKey, c.Step = 0, 0, 0
		case firstTwo:
			c.LastKey = 2
			c.Flags |= command.Atomic
		case all:
			c.LastKey = -1
		case pairs:
			c.LastKey, c.Step = -1, 2
			c.Flags |= command.Atomic
		}
		if r.flags&slow != 0 {
			c.Flags &^= command.Fast
		}
		list = append(list, c)
	}
	return list
}

// These errors match Redis's exactly, because clients compare them.
const (
	errWrongType   = "WRONGTYPE Operation against a key holding the wrong kind of value"
	errNotInteger  = "ERR value is not an integer or out of range"
	errNotFloat    = "ERR value is not a valid float"
	errOverflow    = "ERR increment or decrement would overflow"
	errNotFinite   = "ERR increment would produce NaN or Infinity"
	errNoSuchKey   = "ERR no such key"
	errIndex       = "ERR index out of range"
	errNotPositive = "ERR value is out of range, must be positive"
	errTooLong     = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
)

// maxStringBytes is the longest string that a command may make, as in Redis.
const maxStringBytes = 512 << 20

// openValue returns the value of type t under a key. If the key holds nothing, found is false and the value is
// empty. If the key is invalid or holds another type, it writes the error reply.
func openValue(c *command.Ctx, key []byte, t data.Type) (v *data.Value, found, ok bool) {
	if !c.Key(key) {
		return nil, false, false
	}
	v, found, err := c.Tx.Open(key, t)
	if err != nil {
		writeEngineError(c, err)
	}
	return v, found, err == nil
}

// memoryCheckBytes is the value size from which a command checks the memory limit before it builds the value.
const memoryCheckBytes = 64 << 10

// checkMemoryAndReopen checks that there is memory for the most recently opened value to grow to size bytes, and
// then reopens the value. On failure it writes the error reply.
func checkMemoryAndReopen(c *command.Ctx, v *data.Value, size int) (_ *data.Value, found, ok bool) {
	if err := c.Tx.CanHold(c.Args[1], v.Type, size); err != nil {
		writeEngineError(c, err)
		return nil, false, false
	}
	return openValue(c, c.Args[1], v.Type) // another client may have changed the value meanwhile
}

// openValueForInsert opens the value of the command's first key, to which the remaining arguments will be added. It
// also checks the memory limit if those arguments total at least memoryCheckBytes. For a string, the existing
// length counts too.
func openValueForInsert(c *command.Ctx, t data.Type) (v *data.Value, found, ok bool) {
	if v, found, ok = openValue(c, c.Args[1], t); !ok {
		return nil, false, false
	}
	size := 0
	if t == data.String { // appending may copy the whole string
		size = v.Len()
	}
	for _, arg := range c.Args[2:] {
		size += len(arg)
	}
	if size < memoryCheckBytes {
		return v, found, true
	}
	return checkMemoryAndReopen(c, v, size)
}

// saveValue stores the value that was opened last, or removes the key if the value is an empty collection. On
// failure it writes the error reply.
func saveValue(c *command.Ctx, key []byte, v *data.Value) (ok bool) {
	if v.Type != data.String && v.Len() == 0 {
		c.Tx.Delete(key)
		return true
	}
	err := c.Tx.Save(key)
	if err != nil {
		writeEngineError(c, err)
	}
	return err == nil
}

func writeEngineError(c *command.Ctx, err error) {
	switch err {
	case engine.ErrWrongType:
		c.W.Error(errWrongType)
	case engine.ErrNotInteger:
		c.W.Error(errNotInteger)
	case engine.ErrOverflow:
		c.W.Error(errOverflow)
	default:
		c.W.Error(command.ErrEngine(err))
	}
}

// parseInt reads a whole number as Redis does: no sign except -, and no leading zeros.
func parseInt(arg []byte) (n int64, ok bool) {
	n, ok = data.ParseInt(arg)
	return n, ok
}

// parseIntArg is like parseInt, but writes the error reply on failure.
func parseIntArg(c *command.Ctx, arg []byte) (n int64, ok bool) {
	if n, ok = parseInt(arg); !ok {
		c.W.Error(errNotInteger)
	}
	return n, ok
}

// parseFloat reads a number like C's strtod, without blanks around it. NaN is an error.
func parseFloat(arg []byte) (f float64, ok bool) {
	if n, whole := parseInt(arg); whole && n > -1<<53 && n < 1<<53 {
		return float64(n), true
	}
	if len(arg) == 0 || len(arg) > 255 || slices.Contains(arg, '_') {
		return 0, false
	}
	f, err := strconv.ParseFloat(string(arg), 64)
	return f, err == nil && !math.IsNaN(f)
}

// normalizeIndex converts a negative index, which counts from the end, to an index from the start. The result may
// be out of range.
func normalizeIndex(i int64, length int) int64 {
	if i < 0 {
		i += int64(length)
	}
	return i
}

// normalizeRange converts the inclusive indexes first and last to a start and a length. Negative indexes count from
// the end.
func normalizeRange(first, last int64, length int) (from, n int) {
	first, last = max(normalizeIndex(first, length), 0), min(normalizeIndex(last, length), int64(length)-1)
	if first > last {
		return 0, 0
	}
	return int(first), int(last - first + 1)
}

// isOption reports whether arg equals option, ignoring case.
func isOption(arg []byte, option string) bool { return command.EqualFold(arg, option) }
