package shard

import (
	"context"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// This file is the target's side of a move.

// copyRequest carries the Copy step of a slot move, the Own step, or both. It may be delayed or duplicated.
type copyRequest struct {
	Slots   state.Runs `json:"slots"`   // the source's records of the sealed slots
	Catalog uint64     `json:"catalog"` // catalog version under which the source last served these keys
	Values  []byte     `json:"values,omitempty"`
	Own     bool       `json:"own,omitempty"`  // take ownership; all earlier parts were acknowledged
	Time    int64      `json:"time,omitempty"` // the source's clock, unix ns; set only with Own
}

// serveCopySlots stores one part of a slot move, and returns the slots whose ownership has passed to this shard. It
// is idempotent: if any of the slots was already handed over, it stores nothing. It ignores the memory limit,
// because the source cannot cancel a move once the slots are sealed.
func (co *Coordinator) serveCopySlots(_ context.Context, q copyRequest) (reached state.Runs, err error) {
	ctx, err := co.transferContext()
	if err != nil {
		return nil, err
	}
	if err := co.pullCatalog(ctx, q.Catalog); err != nil {
		return nil, err
	}
	// Wait for this shard's clock to catch up with the source's. Otherwise a key could use the same window twice.
	for !co.cfg.Bugs.Has(seeded.NoClockWait) && co.host.LeaderNow() < q.Time {
		if behind := time.Duration(q.Time - co.host.LeaderNow()); behind > co.cfg.ElectionTimeout || !sleep(ctx, behind) {
			return nil, rpc.Errorf("the target shard's clock is %v behind the source's, so time would go backwards for the moved keys", behind.Round(time.Millisecond))
		}
	}
	var old state.Runs
	err = co.host.EditShard(ctx, func(s *state.Shard, next Entry) (*state.ShardEdit, error) {
		e, hold := &state.ShardEdit{Values: q.Values}, state.Incoming
		if q.Own {
			hold = state.Owned
		}
		clockBehind := next.Time < q.Time && !co.cfg.Bugs.Has(seeded.NoClockWait) // possible if the leader term changed after the wait
		stillSealed := false
		for n, want := range q.Slots.All {
			switch rec := s.Slots[n]; {
			case rec.Epoch > want.Epoch, rec.Epoch == want.Epoch && rec.Hold != state.Incoming:
				// The request is delayed or duplicated. Its stale values must not overwrite this shard's newer
				// writes.
				old.Add(n, want)
			case rec.Hold == state.Sealed:
				stillSealed = true // an earlier move away from this shard has not dropped the keys yet
			default:
				e.Slots.Add(n, state.Slot{Epoch: want.Epoch, Owner: uint16(s.ID), Hold: hold})
			}
		}
		switch {
		case old != nil:
			return nil, nil
		case stillSealed:
			return nil, &rpc.Error{Text: "the target shard has not finished an earlier move of these slots", NoLead: true}
		case clockBehind:
			return nil, &rpc.Error{Text: "the target shard's clock is behind the source's, so time would go backwards for the moved keys", NoLead: true}
		}
		return e, nil
	})
	switch {
	case err != nil:
		return nil, err
	case old != nil:
		return old, nil
	case q.Own:
		co.host.Reach("owned")
		return q.Slots, nil
	}
	co.host.Reach("copied")
	return nil, nil
}
