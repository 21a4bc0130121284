package shard

import (
	"context"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// maxSkew is the maximum clock skew between the source and the target of a slot move. If the target's clock is
// behind, requests for the moved keys wait until it catches up. If it is ahead, their limits refill that much too
// early.
const maxSkew = 100 * time.Millisecond

// preflight holds the clock and memory usage that a shard's leader reports before it receives slots.
type preflight struct {
	Time      int64 `json:"time"` // the leader's decision clock, unix ns
	Memory    int64 `json:"memory"`
	MaxMemory int64 `json:"max_memory"`
}

// servePreflight reports this shard's clock and memory usage. It succeeds only on the leader, after pulling the
// given catalog version.
func (co *Coordinator) servePreflight(ctx context.Context, version uint64) (preflight, error) {
	if version > 0 {
		if err := co.pullCatalog(ctx, version); err != nil {
			return preflight{}, err
		}
		if s := co.state.Shard(); s.Unverified {
			return preflight{}, rpc.Errorf("%s", WhyUnverified)
		} else if m := s.Catalog.Member(s.ID); m == nil || m.Leaving {
			return preflight{}, rpc.Errorf("the shard is being removed")
		}
	}
	err := co.host.ConfirmLead(ctx)
	return preflight{co.host.LeaderNow(), co.cfg.Keyspace.UsedMemory(), co.cfg.Keyspace.MaxMemory()}, err
}

// checkPreflight calls fetch to get the target shard's clock and memory usage. It returns an error if the clocks
// differ by more than maxSkew, or if the target lacks the needed free memory, given in bytes.
func (co *Coordinator) checkPreflight(need int64, fetch func(*preflight) error) error {
	var f preflight
	before := co.host.LeaderNow()
	if err := fetch(&f); err != nil {
		return err
	}
	const advice = "synchronise the clocks, then run stint status on the leader whose clock was wrong, and follow its advice"
	switch behind, ahead := time.Duration(before-f.Time), time.Duration(f.Time-co.host.LeaderNow()); {
	case behind > maxSkew:
		return rpc.Errorf("its clock is %v behind, and the maximum skew is %v: %s", behind.Round(time.Millisecond), maxSkew, advice)
	case ahead > maxSkew:
		return rpc.Errorf("its clock is %v ahead, and the maximum skew is %v: %s", ahead.Round(time.Millisecond), maxSkew, advice)
	case f.MaxMemory > 0 && f.Memory+need > f.MaxMemory:
		return rpc.Errorf("it is too small: it uses %d bytes, would get about %d more, and has a --max-memory of %d", f.Memory, need, f.MaxMemory)
	}
	return nil
}

// checkMoveTarget runs checkPreflight against the leader of shard id.
func (co *Coordinator) checkMoveTarget(ctx context.Context, id int, need int64) error {
	ctx, cancel := context.WithTimeout(ctx, co.deliveryTimeout())
	defer cancel()
	err := co.checkPreflight(need, func(f *preflight) error { return co.callLeader(ctx, id, opCheck, co.state.Shard().Catalog.Version, f) })
	if err != nil {
		return rpc.Errorf("shard %d cannot take slots: %v", id, err)
	}
	return nil
}
