package engine

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/internal/deniallog"
	"github.com/stint-dev/stint/engine/internal/txstats"
	"github.com/stint-dev/stint/engine/limit"
)

// Refusals records how often and why a key was denied in one minute.
type Refusals = deniallog.Run

type denial = deniallog.Denial

// newDenial describes a denied request. A request for at most cost units needs only one.
func newDenial(why Reason, waitMs, cost int64, m limit.Mode) denial {
	if m == limit.AtMost {
		cost = min(cost, 1)
	}
	return denial{Reason: why, WaitMs: waitMs, Cost: cost}
}

// Refusals returns a key's recent denials grouped by minute, newest first, up to count entries. They include
// would-be denials in shadow mode. For a key under a policy, see NamedKey.
//
// The result since is the time from which the log is complete, in unix ns. It is the time of BeginRefusals, or
// later if older denials were evicted. The log is local to this process and is not persisted. All times are
// wall-clock times.
func (tx *Tx) Refusals(key []byte, count int) (all []Refusals, since int64) {
	hash := tx.ks.hash(key)
	tx.End()
	since = tx.ks.denialLogStart.Load()
	if st := tx.b.lockStripe(tx.ks.stripeIndexOf(hash)); st != nil {
		all, since = st.denials.Of(txstats.ID(hash, tx.db), count), max(since, st.denials.Since())
		tx.b.unlockStripe(st)
	}
	for i := range all {
		all[i].Minute = tx.wallMinute(all[i].Minute)
	}
	return all, tx.Wall(since)
}

// AddRefusal records a denial made outside the engine, for Top and Refusals.
func (tx *Tx) AddRefusal(key []byte, why Reason, waitMs int64) {
	hash := tx.ks.hash(key)
	tx.End()
	if st := tx.b.lockStripe(tx.ks.stripeIndexOf(hash)); st != nil {
		st.countDecision(tx.now, tx.db, hash, key, false, true)
		st.denials.Add(txstats.ID(hash, tx.db), tx.db, key, tx.now, denial{Reason: why, WaitMs: waitMs})
		tx.b.unlockStripe(st)
	}
}

// Refused is a denied key, with its most recent minute of denials.
type Refused struct {
	Key []byte
	Refusals
}

// FindRefused searches the selected database for recently denied keys that contain the substring part, ignoring
// ASCII case. It returns up to count keys, most recent first. The result since is the time from which the denial
// log is complete, in unix ns.
func (tx *Tx) FindRefused(part []byte, count int) (all []Refused, since int64) {
	since = tx.ks.denialLogStart.Load()
	tx.End()
	var m deniallog.Memory
	for i := range tx.ks.stripes {
		st := tx.b.lockStripe(i)
		if st == nil {
			return nil, tx.Wall(since)
		}
		m.Copy(&st.denials)
		tx.b.unlockStripe(st)
		left := count
		since = max(since, m.Find(tx.db, part, func(key []byte, r Refusals) bool {
			r.Minute = tx.wallMinute(r.Minute)
			all = append(all, Refused{slices.Clone(key), r})
			left--
			return left > 0
		}))
	}
	SortRefused(all)
	return all[:min(len(all), count)], tx.Wall(min(since, tx.now))
}

// SortRefused sorts keys by their latest denial, newest first, and within a minute by the number of denials,
// highest first.
func SortRefused(all []Refused) {
	slices.SortFunc(all, func(a, b Refused) int {
		return cmp.Or(cmp.Compare(b.Minute, a.Minute), cmp.Compare(b.Refused, a.Refused), slices.Compare(a.Key, b.Key))
	})
}

// BeginRefusals clears the denial log, and marks it as complete from the given time on. The time is in unix ns.
func (ks *Keyspace) BeginRefusals(now int64) {
	ks.denialLogStart.Store(now)
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.mu.Lock()
		st.denials.Reset()
		st.mu.Unlock()
	}
}
