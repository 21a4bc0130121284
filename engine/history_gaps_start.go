package engine

import (
	"errors"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/policy"
)

// A state cannot tell a new installation from an emptied data directory, so the time before it began is a gap. The
// record is an attachment of the policy set: every shard, backup and conversion then has the same one, and the state
// stays without keys, as a new shard must be. A state that began before version 0.10 has no such record.

const startAttachment = "start"

var errAcceptedBefore = errors.New("the gap is already accepted")

// MarkStart records in set that the state begins now.
func (g Gaps) MarkStart(set *policy.Set) {
	start := gap.Gap{Cause: gap.Start, To: g.tx.CalendarNow(), DB: gap.AllDatabases}
	set.Attach(startAttachment, string(start.Append(nil)))
}

// Start returns the gap before the state began, if the beginning is known.
func (g Gaps) Start() (start gap.Gap, found bool) { return startGapOf(g.tx.PolicySet()) }

func startGapOf(set *policy.Set) (start gap.Gap, found bool) {
	record := set.Attachments().Get(startAttachment)
	if record == "" {
		return start, false
	}
	return gap.Decode([]byte(record)), true
}

// acceptStart accepts the gap before the state began, if it has that ID. Only the first shard can.
func (g Gaps) acceptStart(id, note string, at int64) (changed bool) {
	if start, found := g.Start(); !found || start.ID() != id {
		return false
	}
	err := g.tx.EditPolicies(func(set *policy.Set) error {
		start, _ := startGapOf(set)
		if start.Accepted != 0 {
			return errAcceptedBefore
		}
		start.Accepted, start.Note = at, note
		set.Attach(startAttachment, string(start.Append(nil)))
		return nil
	})
	return err == nil
}
