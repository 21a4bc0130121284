package command

import (
	"math"
	"math/rand/v2"
	"strconv"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/resp"
)

var scanCommands = []Command{
	{
		Name: "scan", Group: "keys", Since: "0.1.0", Arity: -2,
		Flags:   ReadOnly | Slow,
		Syntax:  "cursor [MATCH pattern] [COUNT count] [TYPE type]",
		Summary: "Lists the keys of the selected database in steps",
		Reply:   "cursor keys",
		Traits:  Traits{Scope: FoundKeys, Route: ToEveryShard},
		Run:     runScan,
	},
	{
		Name: "keys", Group: "keys", Since: "0.2.0", Arity: 2,
		Flags:   ReadOnly | Slow,
		Syntax:  "pattern",
		Summary: "Lists all keys that match in one reply; use SCAN if there are many",
		Traits:  Traits{Scope: FoundKeys, Route: ToEveryShard, Categories: "+@dangerous"},
		Run:     runKeys,
	},
	{
		Name: "randomkey", Group: "keys", Since: "0.2.0", Arity: 1,
		Flags:   ReadOnly | Slow,
		Summary: "Replies one of the keys",
		Traits:  Traits{Scope: FoundKeys, Route: ToEveryShard},
		Run:     runRandomKey,
	},
}

// Limits on one SCAN call, for which COUNT is only a hint. SCAN returns a cursor once it has collected maxScanBytes
// of keys or done maxScanWork. Work is measured in pattern bytes read, about 2 ns each. That makes about 20 ms in
// total, or twice as much for the worst possible key and pattern.
const (
	maxScanBytes = 1 << 20
	maxScanWork  = 8 << 20

	// One step of a scan reads scanStep keys, or fewer if matching them could exceed scanStepWork. A step that
	// finds fewer keys than requested has skipped many empty table slots, and is charged scanEmptyWork.
	scanStep      = 256
	scanStepWork  = 4 << 20
	scanEmptyWork = 64 << 10
	scanKeyWork   = 32 // the work to read and copy one key
)

func runScan(c *Ctx) {
	cursor, ok := ParseNumber(c.Args[1], math.MaxUint64)
	if !ok {
		c.W.Error(ErrCursor)
		return
	}
	count := int64(10)
	var pattern, kind []byte
	for opts := c.Args[2:]; len(opts) > 0; opts = opts[2:] {
		if len(opts) == 1 {
			c.W.Error(ErrSyntax)
			return
		}
		switch arg := opts[1]; {
		case EqualFold(opts[0], "MATCH"):
			if len(arg) > input.MaxPattern {
				c.W.Error(ErrPattern(arg))
				return
			}
			pattern = arg
		case EqualFold(opts[0], "TYPE"):
			kind = arg
		case EqualFold(opts[0], "COUNT"):
			count = c.parseIntArg("count", arg, 1, limit.MaxUnits)
			if c.takeArgRejected() {
				return
			}
		default:
			c.W.Error(ErrSyntax)
			return
		}
	}
	// Collect the keys in a separate buffer, because the reply starts with their count, which is known only at the
	// end.
	found := keyScanner{pattern: pattern, kind: kind, w: resp.Writer{Proto: c.W.Proto}}
	step := int64(scanStep)
	if pattern != nil {
		step = int64(min(scanStep, max(1, scanStepWork/(input.MaxPattern*(len(pattern)+1)))))
	}
	for left := count; left > 0 && len(found.w.B) < maxScanBytes && found.work < maxScanWork; left -= step {
		step = min(left, step)
		cursor = found.collectKeys(c.Tx, cursor, int(step))
		found.writeMatches(c)
		if cursor == 0 {
			break
		}
	}
	c.W.Array(2)
	c.W.BulkString(strconv.FormatUint(cursor, 10))
	c.W.Array(found.n)
	c.W.B = append(c.W.B, found.w.B...)
}

func runKeys(c *Ctx) {
	if len(c.Args[1]) > input.MaxPattern {
		c.W.Error(ErrPattern(c.Args[1]))
		return
	}
	found := keyScanner{pattern: c.Args[1], w: resp.Writer{Proto: c.W.Proto, Max: c.W.Max}}
	for cursor := found.collectKeys(c.Tx, 0, scanStep); ; cursor = found.collectKeys(c.Tx, cursor, scanStep) {
		found.writeMatches(c)
		if cursor == 0 {
			break
		}
	}
	c.W.Array(found.n)
	c.W.B = append(c.W.B, found.w.B...)
}

func runRandomKey(c *Ctx) {
	key := c.Tx.RandomKey(rand.IntN)
	if key != nil && !c.mayReadKey(key) {
		key = randomReadableKey(c)
	}
	if key != nil {
		c.W.Bulk(key)
	} else {
		c.W.Null()
	}
}

// randomReadableKey returns one of the keys that the caller may see, or nil. It reads all keys.
func randomReadableKey(c *Ctx) (chosen []byte) {
	n := 0
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		cursor = c.Tx.Scan(cursor, scanStep, func(key []byte, _ string) {
			if c.mayReadKey(key) {
				n++
				if rand.IntN(n) == 0 {
					chosen = append(chosen[:0], key...)
				}
			}
		})
	}
	return chosen
}

// keyScanner collects matching keys step by step. A step holds a stripe lock, so it only copies the keys; they are
// matched against the pattern afterwards.
type keyScanner struct {
	pattern []byte // nil: every key matches
	kind    []byte // the TYPE filter; nil matches every type

	keys []byte // the keys of the current step, concatenated
	ends []int  // end offset of each key in keys

	w    resp.Writer // receives the matching keys
	n    int         // number of matching keys
	work int         // pattern bytes compared so far, plus other work in equivalent units
}

// collectKeys advances the scan by about count keys and returns the next cursor.
func (f *keyScanner) collectKeys(tx *engine.Tx, cursor uint64, count int) (next uint64) {
	seen := 0
	next = tx.Scan(cursor, count, func(key []byte, kind string) {
		seen++
		if f.kind == nil || EqualFold(f.kind, kind) {
			f.keys = append(f.keys, key...)
			f.ends = append(f.ends, len(f.keys))
		}
	})
	f.work += seen * scanKeyWork
	if seen < count {
		f.work += scanEmptyWork
	}
	return next
}

// writeMatches writes to f.w the collected keys that match the pattern and that the caller may read.
func (f *keyScanner) writeMatches(c *Ctx) {
	start := 0
	for _, end := range f.ends {
		key := f.keys[start:end]
		start = end
		if f.pattern != nil {
			ok, work := input.MatchGlobCounting(f.pattern, key)
			f.work += work
			if !ok {
				continue
			}
		}
		if c.mayReadKey(key) {
			f.w.Bulk(key)
			f.n++
		}
	}
	f.keys, f.ends = f.keys[:0], f.ends[:0]
}
