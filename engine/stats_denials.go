package engine

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine/internal/deniallog"
	"github.com/stint-dev/stint/engine/internal/txstats"
)

// Refusals says how often and why a key was refused in one minute.
type Refusals = deniallog.Run

// Refusals returns the latest minutes in which a key was refused, the newest first, at most count. They
// include refusals that a policy in SHADOW only counts. For a key under a policy see NamedKey.
//
// No refusal after since, unix ns, is missing. That is the time of BeginRefusals, or a later one if older
// refusals had to make room. They belong to this process and are not saved. Times are those of the wall clock.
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

// AddRefusal counts a refusal that the engine did not decide, for Top and Refusals.
func (tx *Tx) AddRefusal(key []byte, why Reason, waitMs int64) {
	hash := tx.ks.hash(key)
	tx.End()
	if st := tx.b.lockStripe(tx.ks.stripeIndexOf(hash)); st != nil {
		st.countDecision(tx.now, tx.db, hash, key, false, true)
		st.denials.Add(txstats.ID(hash, tx.db), tx.db, key, tx.now, why, waitMs)
		tx.b.unlockStripe(st)
	}
}

// Refused is a key that was refused, and the last minute in which it was.
type Refused struct {
	Key []byte
	Refusals
}

// FindRefused returns the keys of the selected database that contain part and were refused recently, the
// latest first, at most count. Upper and lower case are the same for ASCII letters. No key that was refused
// after since, unix ns, is missing.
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

// SortRefused sorts keys: the latest refusal first, and in the same minute the most refusals first.
func SortRefused(all []Refused) {
	slices.SortFunc(all, func(a, b Refused) int {
		return cmp.Or(cmp.Compare(b.Minute, a.Minute), cmp.Compare(b.Refused, a.Refused), slices.Compare(a.Key, b.Key))
	})
}

// BeginRefusals forgets all refusals. From then on, Refusals returns now, unix ns, as since.
func (ks *Keyspace) BeginRefusals(now int64) {
	ks.denialLogStart.Store(now)
	for i := range ks.stripes {
		st := &ks.stripes[i]
		st.mu.Lock()
		st.denials.Reset()
		st.mu.Unlock()
	}
}
