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

// outage is a time in which the store cannot decide. It counts what the modes have answered.
type outage struct {
	active atomic.Bool
	last   atomic.Int64 // when a batch was last not decided, unix ns

	mu      sync.Mutex
	number  uint64 // of this outage, or of the last one; from 1
	before  int64  // how many commands were not decided before it began
	share   *share.Share
	counts  map[ModeCount]*modeCount
	stoodIn time.Time // when a mode other than error has last answered
}

// calm is how long the store must decide everything before an outage is over, ns. Under too much load it
// decides only some batches. Without calm, each of the others would be an outage of its own, with its own
// line in the log and a new share of every limit.
const calm = int64(time.Second)

// begin records that a batch was not decided.
func (a *Asker) begin(why string) {
	o := &a.outage
	o.last.Store(a.Clock())
	if o.active.Swap(true) {
		return
	}
	o.mu.Lock()
	o.before = a.NotDecided()
	o.number++
	o.share = nil // an answer may have made a new one since the last outage
	o.mu.Unlock()
	if a.Changed != nil {
		a.Changed(true, why, 0)
	}
}

// decided records that a batch was decided, which ends an outage after a time. When there is none, it costs a
// comparison.
func (a *Asker) decided() {
	o := &a.outage
	if !o.active.Load() {
		return
	}
	if a.recent() || (a.Troubled != nil && a.Troubled()) || !o.active.Swap(false) {
		return
	}
	o.mu.Lock()
	answered := a.NotDecided() - o.before
	o.share = nil
	o.mu.Unlock()
	if a.Changed != nil {
		a.Changed(false, "", answered)
	}
}

// Outage reports whether failure modes answer now.
func (a *Asker) Outage() bool {
	o := &a.outage
	if !o.active.Load() || a.Serving == nil || !a.Serving() {
		return o.active.Load()
	}
	a.decided() // an idle node has no decision that would end it
	return o.active.Load() && a.recent()
}

// recent reports whether a batch was not decided within calm.
func (a *Asker) recent() bool {
	since := a.Clock() - a.outage.last.Load()
	return since >= 0 && since < calm
}

// Failing reports whether a mode other than error has answered within the last second. Such an answer looks like a
// decision to its caller, and a node can give it while its leader and all shards seem well.
func (a *Asker) Failing() bool {
	o := &a.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	return time.Since(o.stoodIn) < time.Duration(calm)
}

// localMemory limits the memory for local decisions in an outage, bytes. The state needs its own memory
// meanwhile.
const localMemory = 256 << 20

// share returns this node's share of all limits in this outage.
func (a *Asker) share() *share.Share {
	o := &a.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.share == nil {
		most := int64(localMemory)
		if max := a.State.MaxMemory(); max > 0 {
			most = min(most, max)
		}
		o.share = share.New(int64(a.Nodes()), most, a.State)
	}
	return o.share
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

// count counts an answer.
func (a *Asker) count(how answering) {
	a.Answered[how.mode].Add(1)
	if !how.decision {
		return
	}
	o := &a.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	if how.mode != policy.FailError {
		o.stoodIn = time.Now()
	}
	of := ModeCount{Policy: how.policy, Mode: how.mode}
	n := o.counts[of]
	if n == nil {
		if o.counts == nil {
			o.counts = make(map[ModeCount]*modeCount)
		}
		n = new(modeCount)
		o.counts[of] = n
	}
	n.answered++
	if n.outage != o.number {
		n.outage = o.number
		if how.mode != a.Mode && how.policy != "" && a.Differs != nil {
			a.Differs(how.policy, how.mode)
		}
	}
}

// Counts returns the answers of failure modes by policy and mode.
func (a *Asker) Counts() []ModeCount {
	active := a.Outage()
	o := &a.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	var all []ModeCount
	for of, n := range o.counts {
		of.Answered, of.Active = n.answered, n.outage == o.number && active
		all = append(all, of)
	}
	slices.SortFunc(all, func(a, b ModeCount) int {
		return cmp.Or(cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Mode, b.Mode))
	})
	return all
}
