package shard

import (
	"context"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// This file is the target's side of a move.

// copyRequest is a Copy, an Own or both. It may arrive late, or twice.
type copyRequest struct {
	Slots   state.Runs `json:"slots"`   // as they are sealed
	Catalog uint64     `json:"catalog"` // the version under which their keys were last decided
	Values  []byte     `json:"values,omitempty"`
	Own     bool       `json:"own,omitempty"`  // all earlier parts are confirmed
	Time    int64      `json:"time,omitempty"` // of the source, with Own
}

// serveCopySlots stores a part of a move, and returns those of its slots that this shard has come to own. If it owned any
// before the call, it stores nothing, which makes the call idempotent. The memory limit does not apply, because a seal
// cannot be undone.
func (co *Coordinator) serveCopySlots(ctx context.Context, q copyRequest) (reached state.Runs, err error) {
	if err := co.pullCatalog(ctx, q.Catalog); err != nil {
		return nil, err
	}
	// A clock that is behind the source's would grant a window twice.
	for !co.cfg.Bugs.Has(seeded.NoClockWait) && co.host.LeaderNow() < q.Time {
		if behind := time.Duration(q.Time - co.host.LeaderNow()); behind > co.cfg.ElectionTimeout || !sleep(ctx, behind) {
			return nil, rpc.Errorf("its clock is %v behind, and a key's time must not go back", behind.Round(time.Millisecond))
		}
	}
	var old state.Runs
	err = co.host.EditShard(ctx, func(s *state.Shard, next Entry) (*state.ShardEdit, error) {
		e, hold := &state.ShardEdit{Values: q.Values}, state.Incoming
		if q.Own {
			hold = state.Owned
		}
		later := next.Time < q.Time && !co.cfg.Bugs.Has(seeded.NoClockWait) // the clock is another leadership's
		for n, want := range q.Slots.All {
			switch rec := s.Slots[n]; {
			case rec.Epoch > want.Epoch, rec.Epoch == want.Epoch && rec.Hold != state.Incoming:
				// The request is late or a duplicate. Its values must not replace what was decided here since.
				old.Add(n, want)
			case rec.Hold == state.Sealed:
				later = true // its keys from an earlier move are not dropped yet
			default:
				e.Slots.Add(n, state.Slot{Epoch: want.Epoch, Owner: uint16(s.ID), Hold: hold})
			}
		}
		switch {
		case old != nil:
			return nil, nil
		case later:
			return nil, &rpc.Error{Text: "it is still giving these slots away", NoLead: true}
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
