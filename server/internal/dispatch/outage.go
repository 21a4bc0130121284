package dispatch

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
)

// outageState describes the current or the last outage: a time in which the store cannot decide.
type outageState struct {
	active      atomic.Bool
	lastFailure atomic.Int64 // time of the last undecided batch, unix ns

	mu              sync.Mutex
	number          uint64 // sequence number of the current or last outage, starting at 1
	undecidedBefore int64  // value of Asker.NotDecided when the outage began
	share           *share.Share
	counts          map[ModeCount]*modeCount
	lastFallback    time.Time // when a failure mode other than FailError last decided a check
}

// recoveryPeriod is how long the store must decide every batch before an outage ends. It prevents flapping. An
// overloaded store decides only some batches, and each failed batch would otherwise start a new outage, with a new
// log line and a fresh local share of every limit.
const recoveryPeriod = time.Second

// localMemory limits the memory for local decisions during an outage, in bytes. It is in addition to the memory of
// the keyspace.
const localMemory = 256 << 20

// outageTracker records when outages begin and end, and counts the decisions of failure modes.
type outageTracker struct {
	*outageState
	asker *Asker
}

func (a *Asker) outages() outageTracker { return outageTracker{&a.outage, a} }

// recordFailure records that a batch was not decided, and begins an outage if none is in progress.
func (o outageTracker) recordFailure(reason string) {
	o.lastFailure.Store(o.asker.Clock())
	if o.active.Swap(true) {
		return
	}
	o.mu.Lock()
	o.undecidedBefore = o.asker.NotDecided()
	o.number++
	o.share = nil // a late fallback may have created a share after the last outage ended
	o.mu.Unlock()
	if o.asker.Changed != nil {
		o.asker.Changed(true, reason, 0)
	}
}

// recordSuccess records that a batch was decided, which ends an outage after the recovery period. Outside an outage
// it costs one atomic load.
func (o outageTracker) recordSuccess() {
	if !o.active.Load() {
		return
	}
	troubled := o.asker.Troubled
	if o.failedRecently() || (troubled != nil && troubled()) || !o.active.Swap(false) {
		return
	}
	o.mu.Lock()
	answered := o.asker.NotDecided() - o.undecidedBefore
	o.share = nil
	o.mu.Unlock()
	if o.asker.Changed != nil {
		o.asker.Changed(false, "", answered)
	}
}

// failedRecently reports whether a batch has failed during the last recoveryPeriod.
func (o outageTracker) failedRecently() bool {
	since := time.Duration(o.asker.Clock() - o.lastFailure.Load())
	return since >= 0 && since < recoveryPeriod
}

// localShare returns the counters that the failure mode "local" uses in this outage. They enforce this node's share
// of each limit.
func (o outageTracker) localShare() *share.Share {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.share == nil {
		maxBytes := int64(localMemory)
		if configured := o.asker.State.MaxMemory(); configured > 0 {
			maxBytes = min(maxBytes, configured)
		}
		o.share = share.New(int64(o.asker.Nodes()), maxBytes, o.asker.State)
	}
	return o.share
}

// existingLocalShare is like localShare, but returns nil if the failure mode "local" has decided nothing in this outage.
func (o outageTracker) existingLocalShare() *share.Share {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.share
}

// countFallback counts a command to which a failure mode was applied.
func (o outageTracker) countFallback(by appliedMode) {
	o.asker.Answered[by.mode].Add(1)
	if !by.isCheck {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if by.mode != policy.FailError {
		o.lastFallback = time.Now()
	}
	key := ModeCount{Policy: by.policy, Mode: by.mode}
	n := o.counts[key]
	if n == nil {
		if o.counts == nil {
			o.counts = make(map[ModeCount]*modeCount)
		}
		n = new(modeCount)
		o.counts[key] = n
	}
	n.answered++
	if n.outage != o.number {
		n.outage = o.number
		if by.mode != o.asker.Mode && by.policy != "" && o.asker.Differs != nil {
			o.asker.Differs(by.policy, by.mode)
		}
	}
}

// recordFailureAndFallback calls recordFailure and countFallback for a request that the dispatcher has not counted.
// It does nothing on a single node without a Raft log, where Clock is nil. Such a node has no outages, and fails to
// decide only after it has stopped.
func (o outageTracker) recordFailureAndFallback(reason string, by appliedMode) {
	if o.asker.Clock != nil {
		o.recordFailure(reason)
		o.countFallback(by)
	}
}

// Outage reports whether an outage is in progress, so that failure modes apply.
func (a *Asker) Outage() bool {
	o := a.outages()
	if !o.active.Load() || a.Serving == nil || !a.Serving() {
		return o.active.Load()
	}
	o.recordSuccess() // an idle node has no successful request that would end the outage
	return o.active.Load() && o.failedRecently()
}

// Failing reports whether a failure mode other than FailError has decided a check within the last second. To the
// client such a reply looks like a regular decision, and it can occur while the leader and all shards appear
// healthy.
func (a *Asker) Failing() bool {
	o := &a.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	return time.Since(o.lastFallback) < recoveryPeriod
}

// NotDecided returns the number of commands to which any failure mode, including FailError, was applied.
func (a *Asker) NotDecided() (n int64) {
	for i := range a.Answered {
		n += a.Answered[i].Load()
	}
	return n
}

// ModeCount is the number of checks under one policy that one failure mode has decided.
type ModeCount struct {
	Policy   string // the policy's name, or the algorithm of an inline limit; empty: no policy
	Mode     policy.FailMode
	Answered int64
	Active   bool // the mode has been applied during the current outage
}

type modeCount struct {
	answered int64
	outage   uint64 // number of the last outage in which the mode was applied
}

// Counts returns how many checks failure modes have decided, sorted by policy and mode.
func (a *Asker) Counts() []ModeCount {
	active := a.Outage()
	o := &a.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	var all []ModeCount
	for count, n := range o.counts {
		count.Answered, count.Active = n.answered, n.outage == o.number && active
		all = append(all, count)
	}
	slices.SortFunc(all, func(a, b ModeCount) int {
		return cmp.Or(cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Mode, b.Mode))
	})
	return all
}
