// Package txstats buffers the statistics of an overlay's transactions until they commit. So a batch that runs twice,
// because its entry was not applied, counts once.
package txstats

import (
	"maps"

	"github.com/stint-dev/stint/engine/policy"
)

// Tally has the counts. The zero value is empty and ready.
type Tally struct {
	Decisions []Decision
	Reports   []Report
	Policies  []Policy
	Strikes   map[uint64]Strikes // refusals that lead to bans, by key
	Bans      []Ban

	keys []byte // of the decisions and bans

	// During a Savepoint: how many of Policies are unchanged, and whether Strikes are.
	first  int
	shared bool
}

// Decision is one decision. Refused says why it refused, and is 0 if it allowed.
type Decision struct {
	Hash     uint64
	key, end int
	WaitMs   int64 // the wait in the reply of a refusal
	DB       uint8
	Allowed  bool
	ByPolicy bool
	Refused  policy.Reason
}

// Report is the decisions of a borrower on one key.
type Report struct {
	Hash             uint64
	key, end         int
	Allowed, Refused int64
	WaitMs           int64
	DB               uint8
	Why              policy.Reason
}

// Policy has the counts of a policy, by its name, or by its slot if it has none.
type Policy struct {
	Name string
	Slot uint32
	policy.Counts
}

// Strikes are the refusals of one key, for a policy that bans.
type Strikes struct {
	Hash      uint64
	DB        uint8
	Period, N int64
	Forgotten bool // refusals before this batch do not count
}

// Ban is a ban that has begun.
type Ban struct {
	key, end int
	DB       uint8
	Policy   string
}

// How much memory a tally keeps: for so many decisions, with keys of so many bytes.
const (
	keptDecisions = 1 << 16
	keptKeys      = keptDecisions * 64
)

// Reset empties the tally.
func (t *Tally) Reset() {
	if cap(t.Decisions)+cap(t.Reports) > keptDecisions || cap(t.keys) > keptKeys {
		t.Decisions, t.Reports, t.keys = nil, nil, nil
	}
	t.Decisions, t.Reports, t.keys = t.Decisions[:0], t.Reports[:0], t.keys[:0]
	clear(t.Policies)
	t.Policies = t.Policies[:0]
	clear(t.Strikes)
	clear(t.Bans)
	t.Bans = t.Bans[:0]
}

// Decide counts a decision on a key.
func (t *Tally) Decide(d Decision, key []byte) {
	d.key, d.end = t.storeKey(key)
	t.Decisions = append(t.Decisions, d)
}

// Refuse says that the last decision was a refusal, with its reason and the wait in the reply.
func (t *Tally) Refuse(reason policy.Reason, waitMs int64) {
	d := &t.Decisions[len(t.Decisions)-1]
	d.Refused, d.WaitMs = reason, waitMs
}

// Report counts the decisions of a borrower.
func (t *Tally) Report(r Report, key []byte) {
	r.key, r.end = t.storeKey(key)
	t.Reports = append(t.Reports, r)
}

// KeyOfReport returns the key of a report.
func (t *Tally) KeyOfReport(r *Report) []byte { return t.keys[r.key:r.end] }

// Ban records a new ban of a key.
func (t *Tally) Ban(db uint8, key []byte, policy string) {
	begin, end := t.storeKey(key)
	t.Bans = append(t.Bans, Ban{begin, end, db, policy})
}

func (t *Tally) storeKey(key []byte) (begin, end int) {
	begin = len(t.keys)
	t.keys = append(t.keys, key...)
	return begin, len(t.keys)
}

// KeyOf returns the key of a decision.
func (t *Tally) KeyOf(d *Decision) []byte { return t.keys[d.key:d.end] }

// KeyOfBan returns the key of a ban.
func (t *Tally) KeyOfBan(b *Ban) []byte { return t.keys[b.key:b.end] }

// maxPoliciesSearched is how many policies Of searches, the latest first, because a batch usually uses a few.
const maxPoliciesSearched = 8

// Of returns the counts of a policy. Add to them before the next call.
func (t *Tally) Of(p *policy.Named) *policy.Counts {
	for i := len(t.Policies) - 1; i >= max(t.first, len(t.Policies)-maxPoliciesSearched); i-- {
		if n := &t.Policies[i]; n.Slot == p.Slot && n.Name == p.Name {
			return &n.Counts
		}
	}
	t.Policies = append(t.Policies, Policy{Name: p.Name, Slot: p.Slot})
	return &t.Policies[len(t.Policies)-1].Counts
}

// Strike counts n refusals of a key within a period, and returns what this tally has counted for it.
func (t *Tally) Strike(hash uint64, db uint8, period, n int64) Strikes {
	id := ID(hash, db)
	s := t.Strikes[id]
	if s.Period != period {
		// With another period, a key starts again.
		s = Strikes{Hash: hash, DB: db, Period: period, Forgotten: s.Forgotten || s.Period != 0}
	}
	s.N += n
	t.writableStrikes()[id] = s
	return s
}

// Forget forgets the refusals of a key, also those before this batch.
func (t *Tally) Forget(hash uint64, db uint8) {
	t.writableStrikes()[ID(hash, db)] = Strikes{Hash: hash, DB: db, Forgotten: true}
}

// Flush drops the refusals of all keys in the databases from first to last.
func (t *Tally) Flush(first, last int) {
	maps.DeleteFunc(t.writableStrikes(), func(_ uint64, s Strikes) bool { return int(s.DB) >= first && int(s.DB) <= last })
}

// writableStrikes returns the strikes for a change.
func (t *Tally) writableStrikes() map[uint64]Strikes {
	if t.shared {
		t.Strikes, t.shared = maps.Clone(t.Strikes), false
	}
	if t.Strikes == nil {
		t.Strikes = make(map[uint64]Strikes)
	}
	return t.Strikes
}

// Save begins a Savepoint. A copy of the tally from before it stays unchanged. If the new counts are kept,
// Merge ends the Savepoint; was is that copy.
func (t *Tally) Save() { t.shared, t.first = true, len(t.Policies) }

// Merge ends a Savepoint.
func (t *Tally) Merge(saved *Tally) { t.shared, t.first = t.shared && saved.shared, saved.first }

// ID distinguishes a key from those of all databases, by its hash.
func ID(hash uint64, db uint8) uint64 { return hash ^ uint64(db)*0x9e3779b97f4a7c15 }
