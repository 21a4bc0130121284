package render

import (
	"fmt"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/unrecorded"
	"github.com/stint-dev/stint/server/input"
)

// Gap is a row of GAP LIST: a period for which usage may be missing from the usage history.
type Gap struct {
	ID         string `json:"id"`
	Cause      string `json:"cause"`
	FromMs     int64  `json:"from_ms"`
	ToMs       int64  `json:"to_ms"`
	EarliestMs int64  `json:"earliest_ms"`
	DB         int64  `json:"db"`
	Policy     string `json:"policy"`
	AcceptedMs int64  `json:"accepted_ms"`
	Note       string `json:"note"`

	// The counts of a gap with the cause "unrecorded": see unrecorded.Counts.
	Allowed      int64 `json:"allowed,omitempty"`
	AllowedUnits int64 `json:"allowed_units,omitempty"`
	Offered      int64 `json:"offered,omitempty"`
	Late         int64 `json:"late,omitempty"`
	LateUnits    int64 `json:"late_units,omitempty"`
}

// Merge extends g to cover other, which is another shard's record of the same gap.
func (g *Gap) Merge(other Gap) {
	g.FromMs = min(g.FromMs, other.FromMs)
	g.EarliestMs = min(g.EarliestMs, other.EarliestMs)
	g.ToMs = max(g.ToMs, other.ToMs)
	g.AcceptedMs = min(g.AcceptedMs, other.AcceptedMs) // 0 unless all shards have accepted the gap
}

func (g *Gap) describe() string {
	const ms = int64(time.Millisecond)
	counts := unrecorded.Counts{Allowed: g.Allowed, AllowedUnits: g.AllowedUnits, Offered: g.Offered, Late: g.Late, LateUnits: g.LateUnits}
	text := gap.Gap{Cause: gap.Cause(g.Cause), From: g.FromMs * ms, To: g.ToMs * ms, Unsettled: g.EarliestMs * ms, Counts: counts}.String()
	switch {
	case g.Policy != "" && g.DB > 0:
		text += fmt.Sprintf(" (only policy %s in database %d)", g.Policy, g.DB)
	case g.Policy != "":
		text += " (only policy " + g.Policy + ")"
	case g.DB != gap.AllDatabases:
		text += fmt.Sprintf(" (only database %d)", g.DB)
	}
	return input.Printable(text)
}

// Gaps lists gaps, and says how to accept one.
func (p *Printer) Gaps(all []Gap) {
	if len(all) == 0 {
		p.printLine("No usage is known to be missing.")
	}
	for _, g := range all {
		state := "not accepted"
		if g.AcceptedMs != 0 {
			state = "accepted at " + time.UnixMilli(g.AcceptedMs).UTC().Format(time.RFC3339)
		}
		if g.Note != "" {
			state += ": " + g.Note
		}
		p.printLine("%s  %s\n  %s", input.Printable(g.ID), input.Printable(state), g.describe())
	}
	if at := slices.IndexFunc(all, func(g Gap) bool { return g.AcceptedMs == 0 }); at >= 0 {
		p.printLine("Exports that overlap a gap fail until you accept it: stint gaps accept %s%s", input.Printable(all[at].ID), p.Reach)
	}
}

// GapAccepted prints the result of `stint gaps accept`. repeat means that the gap was already accepted.
func (p *Printer) GapAccepted(g Gap, repeat bool) {
	if repeat {
		p.printLine("%s was accepted before, so nothing has changed.", input.Printable(g.ID))
		return
	}
	p.printLine("Accepted that %s. Exports no longer fail for it.", g.describe())
}
