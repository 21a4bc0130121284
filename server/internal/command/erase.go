package command

import (
	"bytes"
	"math"
	"strconv"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/resp"
)

// EraseCommands returns the definition of ERASE. eraseTraces handles ERASE TRACES, which goes to all nodes.
//
// Every subcommand needs access to all keys, because an erasure spans the databases, and an address's overrides apply
// to other keys. A denial by the ACL then also has no key to log.
func EraseCommands(eraseTraces func(*ConnCtx)) []Command {
	isKey := func(_ [][]byte, i int) bool { return i > 1 }
	return []Command{{
		Name: "erase", Group: "policies", Since: "0.10.0", Arity: -2,
		Syntax:  "<SCAN | PREVIEW | RECORDS | TRACES> [argument ...]",
		Summary: "Erases a key with its usage history, for which `stint erase` is easier",
		Traits:  Traits{FamilyCategories: Dangerous + " -@read -@write"},
		Sub: []Command{
			{
				Name: "scan", Arity: 4, Flags: ReadOnly | Slow,
				Syntax:  "cursor part",
				Summary: "Lists the keys that contain part in steps, from all databases, including those that only have a history, grants or overrides",
				Reply:   "cursor keys",
				Traits:  Traits{Access: AccessRead, Scope: EveryKey, Route: ToEveryShard, Audit: NotAudited},
				Secret:  isKey, Run: runEraseScan,
			},
			{
				Name: "preview", Arity: 3, Flags: ReadOnly | Slow, FirstKey: 2, LastKey: 2, Step: 1,
				Syntax:  "key",
				Summary: "Shows what ERASE RECORDS would remove",
				Traits:  Traits{Access: AccessRead, Scope: EveryKey, Audit: NotAudited},
				Secret:  isKey, Run: runErasePreview,
			},
			{
				Name: "records", Arity: 3, Flags: Write | Atomic | Slow, FirstKey: 2, LastKey: 2, Step: 1,
				Syntax:  "key",
				Summary: "Removes the counter, history, grants and overrides of a key from all databases",
				Traits: Traits{
					Access: AccessWrite, Scope: EveryKey, DeniedWithWrite: true,
					Audit: Audited, AuditsHash: true,
				},
				Secret: isKey, Run: runEraseRecords,
			},
			{
				Name: "traces", Arity: 3, Flags: Slow,
				Syntax:  "key",
				Summary: "Removes a key from the top keys, the recent denials, SLOWLOG and ACL LOG of all nodes",
				Traits: Traits{
					Access: AccessWrite, Scope: EveryKey, DeniedWithWrite: true,
					Audit: Audited, AuditsHash: true,
				},
				Secret: isKey, Conn: eraseTraces,
			},
		},
	}}
}

// eraseCursorShift drops the low bits of the engine's cursor, which are 0, to leave room for the router's shard ID.
const eraseCursorShift = 22

func runEraseScan(c *Ctx) {
	cursor, ok := ParseNumber(c.Args[2], math.MaxUint64>>eraseCursorShift)
	if !ok {
		c.W.Error(ErrCursor)
		return
	}
	var keys []any
	next := engine.ScanAllUsage(c.Tx, nil, cursor<<eraseCursorShift, maxUsageScan, func(_ uint8, key []byte) {
		if bytes.Contains(key, c.Args[3]) {
			keys = append(keys, string(key))
		}
	})
	c.W.Value([]any{strconv.FormatUint(next>>eraseCursorShift, 10), keys})
}

func runErasePreview(c *Ctx) {
	if !c.Key(c.Args[2]) {
		return
	}
	erasure := engine.ErasureOf(c.Tx, c.Args[2])
	if err := erasure.Check(); err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	is := erasure.Preview()
	var databases []any
	for _, in := range is.Databases {
		var periods []any
		for _, p := range in.Periods {
			name := p.Date.String()
			if p.End == limit.LifetimeEnd {
				name = "lifetime"
			}
			periods = append(periods, resp.Map{"period", name, "used", p.Used, "granted", p.Granted})
		}
		databases = append(databases, resp.Map{"db", int64(in.DB), "periods", periods, "granted", in.Granted, "kept", in.Kept})
	}
	overrides := 0
	if is.HasOverrides {
		overrides = 1
	}
	c.W.Value(resp.Map{"overrides", overrides, "databases", databases})
}

func runEraseRecords(c *Ctx) {
	key := c.Args[2]
	if !c.Key(key) {
		return
	}
	found, err := engine.ErasureOf(c.Tx, key).Run()
	if !found && err == nil && c.rejectTierInKey(key) {
		return
	}
	c.writeBoolOrError(found, err)
}
