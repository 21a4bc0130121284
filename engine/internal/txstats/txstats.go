// Package txstats buffers the statistics of an overlay's transactions until they commit. A batch that is rerun
// because its Raft entry was not applied is therefore counted only once.
package txstats

import (
	"maps"

	"github.com/stint-dev/stint/engine/policy"
)

// Tally holds the buffered statistics. The zero value is empty and ready to use.
type Tally struct {
	Decisions []Decision
	Reports   []Report
	Policies  []Policy
	Strikes   map[uint64]Strikes // denials that count towards a ban, by the key's ID
	Bans      []Ban

	keys []byte // the concatenated keys of the decisions, reports and bans

	// Copy-on-write state during a savepoint. Policies[:first] must not be modified. If t.shared is true, Strikes
	// must be cloned before a write.
	first  int
	shared bool
}

// Decision records one decision. Refused is the reason for a denial, or 0 if the request was allowed.
type Decision struct {
	Hash     uint64
	key, end int
	WaitMs   int64 // retry delay in the reply to a denial
	Cost     int64 // of a denied request
	DB       uint8
	Allowed  bool
	ByPolicy bool
	Refused  policy.Reason
}

// Report holds the decisions that a borrowing client made locally on one key.
type Report struct {
	Hash             uint64
	key, end         int
	Allowed, Refused int64
	WaitMs           int64
	DB               uint8
	Why              policy.Reason
}

// Policy holds the counts of one policy. The policy is identified by Name, or by Slot if it is unnamed.
type Policy struct {
	Name string
	Slot uint32
	policy.Counts
}

// Strikes counts one key's denials towards a ban.
type Strikes struct {
	Hash      uint64
	DB        uint8
	Period, N int64
	Forgotten bool // the key's denials from before this batch are discarded
}

// Ban records a newly imposed ban.
type Ban struct {
	key, end int
	DB       uint8
	Policy   string
}

// Reset keeps its buffers for reuse up to these capacities: a number of decisions, and total bytes of keys.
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

// Refuse records the reason, the retry delay and the cost of the last decision, which was a denial.
func (t *Tally) Refuse(reason policy.Reason, waitMs, cost int64) {
	d := &t.Decisions[len(t.Decisions)-1]
	d.Refused, d.WaitMs, d.Cost = reason, waitMs, cost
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

// maxPoliciesSearched limits the search in Tally.Of to the newest entries of Tally.Policies. If none of them
// matches, Of appends an entry. A batch usually uses only a few policies.
const maxPoliciesSearched = 8

// Of returns the counts for policy p. The pointer is valid until the next call.
func (t *Tally) Of(p *policy.Named) *policy.Counts {
	for i := len(t.Policies) - 1; i >= max(t.first, len(t.Policies)-maxPoliciesSearched); i-- {
		if n := &t.Policies[i]; n.Slot == p.Slot && n.Name == p.Name {
			return &n.Counts
		}
	}
	t.Policies = append(t.Policies, Policy{Name: p.Name, Slot: p.Slot})
	return &t.Policies[len(t.Policies)-1].Counts
}

// Strike adds n denials towards a key's ban, and returns the key's strikes in this tally.
func (t *Tally) Strike(hash uint64, db uint8, period, n int64) Strikes {
	id := ID(hash, db)
	s := t.Strikes[id]
	if s.Period != period {
		// The count restarts if the period changes.
		s = Strikes{Hash: hash, DB: db, Period: period, Forgotten: s.Forgotten || s.Period != 0}
	}
	s.N += n
	t.writableStrikes()[id] = s
	return s
}

// Forget resets a key's strikes, including those from before this batch.
func (t *Tally) Forget(hash uint64, db uint8) {
	t.writableStrikes()[ID(hash, db)] = Strikes{Hash: hash, DB: db, Forgotten: true}
}

// Flush drops the strikes of all keys in databases first to last, inclusive.
func (t *Tally) Flush(first, last int) {
	maps.DeleteFunc(t.writableStrikes(), func(_ uint64, s Strikes) bool { return int(s.DB) >= first && int(s.DB) <= last })
}

// writableStrikes returns t.Strikes, after cloning the map if a savepoint shares it.
func (t *Tally) writableStrikes() map[uint64]Strikes {
	if t.shared {
		t.Strikes, t.shared = maps.Clone(t.Strikes), false
	}
	if t.Strikes == nil {
		t.Strikes = make(map[uint64]Strikes)
	}
	return t.Strikes
}

// Save begins a savepoint: later updates do not affect a shallow copy of t made before the call. To keep the
// updates, pass that copy to Merge.
func (t *Tally) Save() { t.shared, t.first = true, len(t.Policies) }

// Merge ends a savepoint and keeps its updates. saved is the copy of t made before Save.
func (t *Tally) Merge(saved *Tally) { t.shared, t.first = t.shared && saved.shared, saved.first }

// ID combines a key's hash and its database into one identifier.
func ID(hash uint64, db uint8) uint64 { return hash ^ uint64(db)*0x9e3779b97f4a7c15 }
