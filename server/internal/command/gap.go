package command

import (
	"cmp"
	"strconv"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/server/resp"
)

// gapCommands list and accept gaps, which are time ranges for which recorded usage may be incomplete.
var gapCommands = []Command{{
	Name: "gap", Group: "policies", Since: "0.5.0", Arity: -2,
	Syntax:  "<LIST | ACCEPT> [argument ...]",
	Summary: "Manages the gaps in the recorded usage, which make exports fail",
	Sub: []Command{{
		Name: "list", Arity: 2, Flags: ReadOnly | Slow,
		Summary: "Lists the gaps in the recorded usage, with their causes",
		Traits:  Traits{Scope: NoKeys, Route: ToEveryShard},
		Run:     runGapList,
	}, {
		Name: "accept", Arity: -3, Flags: Write,
		Syntax:  "id [NOTE text]",
		Summary: "Accepts a gap, so that exports of its time pass",
		// GAP ACCEPT needs access to all keys, because accepting a gap affects all their invoices.
		Traits: Traits{
			Access: AccessWrite, Scope: EveryKey, Route: ToEveryShard,
			Categories: Dangerous, Audit: Audited,
		},
		Run: runGapAccept,
	}},
}}

func runGapList(c *Ctx) {
	const ms = 1_000_000
	all := engine.GapsOf(c.Tx).List()
	c.W.Array(len(all))
	for _, g := range all {
		row := resp.Map{
			"id", g.ID(), "cause", string(g.Cause), "from_ms", g.From / ms, "to_ms", g.To / ms, "earliest_ms", g.Earliest() / ms,
			"db", int64(g.DB), "policy", cmp.Or(g.Policy, string(g.Only)), "accepted_ms", g.Accepted / ms, "note", g.Note,
		}
		if g.Cause == gap.Unrecorded {
			n := g.Counts
			row = append(row, "allowed", n.Allowed, "allowed_units", n.AllowedUnits, "offered", n.Offered, "late", n.Late, "late_units", n.LateUnits)
		}
		c.W.Value(row)
	}
}

// runGapAccept replies 0 instead of an error for an unknown ID, because the command runs on every shard and most
// shards do not have the gap.
func runGapAccept(c *Ctx) {
	var note []byte
	switch {
	case len(c.Args) == 3:
	case len(c.Args) != 5 || !EqualFold(c.Args[3], "NOTE"):
		c.W.Error(ErrSyntax)
		return
	case len(c.Args[4]) > gap.MaxNote:
		c.W.Error(ErrInvalid("note", c.Args[4], "at most "+strconv.Itoa(gap.MaxNote)+" bytes"))
		return
	default:
		note = c.Args[4]
	}
	c.writeBoolOrError(engine.GapsOf(c.Tx).Accept(string(c.Args[2]), string(note)), nil)
}
