package ask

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
	lastFailure atomic.Int64 // when a batch was last not decided, unix ns

	mu              sync.Mutex
	number          uint64 // of this outage, or of the last one; from 1
	undecidedBefore int64  // how many commands were not decided before it began
	share           *share.Share
	counts          map[ModeCount]*modeCount
	lastFallback    time.Time // when a mode other than error has last answered
}

// recoveryPeriod is how long the store must decide everything before an outage is over. Under too much load it decides
// only some batches. Without this period, each of the others would be an outage of its own, with its own line in the log
// and a new share of every limit.
const recoveryPeriod = time.Second

// localMemory limits the memory for local decisions in an outage, bytes. The state needs its own memory meanwhile.
const localMemory = 256 << 20

// outageTracker records when outages begin and end, and what failure modes have answered.
type outageTracker struct {
	*outageState
	asker *Asker
}

func (a *Asker) outages() outageTracker { return outageTracker{&a.outage, a} }

// recordFailure records that a batch was not decided, which begins an outage.
func (o outageTracker) recordFailure(reason string) {
	o.lastFailure.Store(o.asker.Clock())
	if o.active.Swap(true) {
		return
	}
	o.mu.Lock()
	o.undecidedBefore = o.asker.NotDecided()
	o.number++
	o.share = nil // an answer may have made a new one since the last outage
	o.mu.Unlock()
	if o.asker.Changed != nil {
		o.asker.Changed(true, reason, 0)
	}
}

// recordSuccess records that a batch was decided, which ends an outage after the recovery period. Without an outage it
// costs a comparison.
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

// failedRecently reports whether a batch was not decided within the recovery period.
func (o outageTracker) failedRecently() bool {
	since := time.Duration(o.asker.Clock() - o.lastFailure.Load())
	return since >= 0 && since < recoveryPeriod
}

// localShare returns this node's share of all limits in this outage.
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

// countFallback counts a command that a failure mode has answered.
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

// recordFailureAndFallback is recordFailure and countFallback for a request that the dispatcher has not counted. A single node has no
// Clock and no outages: it loses a decision only after it has stopped.
func (o outageTracker) recordFailureAndFallback(reason string, by appliedMode) {
	if o.asker.Clock != nil {
		o.recordFailure(reason)
		o.countFallback(by)
	}
}

// Outage reports whether failure modes answer now.
func (a *Asker) Outage() bool {
	o := a.outages()
	if !o.active.Load() || a.Serving == nil || !a.Serving() {
		return o.active.Load()
	}
	o.recordSuccess() // an idle node has no decision that would end it
	return o.active.Load() && o.failedRecently()
}

// Failing reports whether a mode other than error has answered within the last second. Such an answer looks like a
// decision to its caller, and a node can give it while its leader and all shards seem well.
func (a *Asker) Failing() bool {
	o := &a.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	return time.Since(o.lastFallback) < recoveryPeriod
}

// NotDecided counts commands that a failure mode has answered, errors included.
func (a *Asker) NotDecided() (n int64) {
	for i := range a.Answered {
		n += a.Answered[i].Load()
	}
	return n
}

// ModeCount counts the decisions under one policy that a failure mode has answered.
type ModeCount struct {
	Policy   string // its name, or the algorithm if it has none; empty: no policy
	Mode     policy.FailMode
	Answered int64
	Active   bool // it also answered in the current outage
}

type modeCount struct {
	answered int64
	outage   uint64 // the last outage in which it answered
}

// Counts returns the answers of failure modes by policy and mode.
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
