package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The grants of a key are an account in a hidden database, under the counter's own key and so in its stripe. They raise
// the limit and leave the count, so usage stays what was used. Like overrides, they have the mark of their policy.

// MaxGrantID is the longest ID of a grant, bytes.
const MaxGrantID = grants.MaxID

// Errors of Grants.Add.
var (
	ErrGrantAmount = errors.New("this ID was used for a grant of another amount: give each grant an ID of its own")

	errGrantKind     = errors.New("only a calendar window has grants")
	errGrantTerms    = errors.New("a grant has an ID of 1 to 128 bytes, and 1 to 9007199254740991 units or as many below 0")
	errGrantOverflow = errors.New("the limit of the key with its grants would exceed 9007199254740991")
	errGrantIDs      = fmt.Errorf("the key has had %d grants within 32 days, which is the most: make fewer and larger ones", grants.MaxIDs)
)

// Grants are the units that were added to the calendar quotas of a policy's keys.
type Grants struct {
	tx *Tx
	p  *Policy
}

// GrantsOf returns those of p, which must have a name.
func GrantsOf(tx *Tx, p *Policy) Grants { return Grants{tx, p} }

// Units returns the sum of a key's grants in its running period.
func (g Grants) Units(key []byte) int64 {
	units, _ := g.tx.grantedUnits(g.p, key, limit.Peek)
	return units
}

// Add adds units to the limit of a key until its period ends, on top of any tier or override. Units below 0 take back at
// most the grants of that period. It reports false for an ID that the key has had within 32 days, and changes nothing.
//
// Errors: ErrGrantAmount, ErrOOM, ErrKey, ErrLevel, ErrCatalog, ErrTooLarge, and those of invalid terms, of a limit that
// would be too high and of too many IDs. After an error nothing has changed.
func (g Grants) Add(key, id []byte, units int64) (added bool, err error) {
	tx, p := g.tx, g.p
	switch {
	case p.Kind != limit.KindCalendar:
		return false, errGrantKind
	case len(key) < 1 || len(key) > MaxKey:
		return false, ErrKey
	case len(id) < 1 || len(id) > MaxGrantID || units == 0 || max(units, -units) > limit.MaxUnits:
		return false, errGrantTerms
	}
	if err := tx.checkPlansLevel(); err != nil {
		return false, err
	}
	if !p.HasGrants() {
		p, err = tx.markPolicy(p, func(s *policy.Set) bool { return s.MarkGrants(g.p.Name) })
	}
	switch {
	case err != nil || tx.preparing:
		return false, err
	case p == nil:
		return true, nil // the policy was deleted meanwhile, and the grant would be too
	}
	tier, hidden := tx.lastTier(p, key)
	before := GrantsOf(tx, p).Units(key)
	added, err = tx.addGrant(p, key, &grants.Entry{ID: string(id), Units: units})
	if err == ErrOOM && tx.reclaim() {
		added, err = tx.addGrant(p, key, &grants.Entry{ID: string(id), Units: units})
	}
	if !added {
		return false, err
	}
	var by Policy
	if tier != nil {
		by = *tx.Holding(tier, key)
	} else {
		last, _ := tx.LastChecked(p, key)
		by = *last
		by.Limit.A = max(withGrants(by.Limit.A, GrantsOf(tx, p).Units(key)-before), p.Limit.A)
	}
	if !hidden {
		tx.restateCounter(&by, key)
	}
	tx.restateHistory(&by, key)
	return true, nil
}

// restateHistory gives the running period the limit of p, so that its invoice has a grant that no request follows.
func (tx *Tx) restateHistory(p *Policy, key []byte) {
	if !tx.records(p) {
		return
	}
	h := tx.ledgerOf(key).Head
	if tx.CalendarNow() < h.Period.End && h.Period.Limit != p.Limit.A {
		h.Period.Limit = p.Limit.A
		tx.putLedger(key, &h)
	}
}

func (tx *Tx) addGrant(p *Policy, key []byte, e *grants.Entry) (added bool, err error) {
	one := tx.scratch().one[:]
	one[0] = Request{Key: key}
	tx.b.lockKeys(tx, one)
	defer func() { one[0] = Request{}; tx.b.unlockKeys(tx) }() // lockKeys may have changed tx.b
	a := tx.accountOf(p, key)
	known := a.Remembered(tx.now)
	if i := slices.IndexFunc(known, func(old grants.Entry) bool { return old.ID == e.ID }); i >= 0 {
		if known[i].Units != e.Units {
			return false, ErrGrantAmount
		}
		return false, nil
	}
	h, _ := tx.runningHead(p, key, a.Head, false)
	more := max(e.Units, -h.Units)
	switch {
	case len(known) >= grants.MaxIDs:
		return false, errGrantIDs
	case more > 0 && tx.highestLimit(p, key)+h.Units+more > limit.MaxUnits:
		return false, errGrantOverflow
	}
	if err := tx.affordGrant(key, e); err != nil {
		return false, err
	}
	h.Units += more
	if h.Units == 0 {
		h.Count = 0
	} else if more > 0 {
		h.Count++
	}
	e.Until = tx.now + grants.Memory
	tx.putAccount(key, &h, e)
	tx.followCalendar(p, key)
	return true, nil
}

// isLifetime reports whether v is a counter that never expires.
func isLifetime(v *limit.Value) bool {
	return v.Kind == limit.KindCalendar && v.Limit.C == limit.LifetimeEnd && v.W[0] > 0
}

// highestLimit is the limit of a key under the highest tier, without grants.
func (tx *Tx) highestLimit(p *Policy, key []byte) int64 {
	s, _ := tx.findStack(p, key, false)
	highest := p.Limit
	highest.A = p.HighestLimit()
	return max(highest.A, s.Effect(p.Kind, highest).Limit.A)
}

// affordGrant returns an error if a grant cannot be stored. Somebody has paid for it, so it may use the reserve,
// though not the last of it, which is for blocks.
func (tx *Tx) affordGrant(key []byte, e *grants.Entry) error {
	const accountBytes = 200 // with one entry
	need, above := int64(recordBytes+accountBytes+len(key)+len(e.ID)), tx.ks.above(stepsOfReserve)
	o, held := tx.b.(*Overlay)
	switch {
	case held && o.MaxSize > 0 && o.size+int(need) > o.MaxSize:
		return ErrTooLarge
	case held:
		return o.take(need, above)
	case !tx.ks.budget.Fits(need, above):
		return ErrOOM
	}
	return nil
}

// Count returns how many grants add to the limits of the policy's keys now, in all databases. It walks over the grants
// of all policies.
func (g Grants) Count() (n int64) {
	tx, prefix := g.tx, []byte(g.p.Name+":")
	if !g.p.HasGrants() {
		return 0
	}
	defer tx.Select(tx.db)
	for db := range uint8(Databases) {
		keys := tx.keysIn(codec.Grants+db, func(key []byte) bool { return bytes.HasPrefix(key, prefix) })
		tx.Select(db)
		for _, key := range keys {
			if a := tx.accountOf(g.p, key); tx.now < a.End {
				n += a.Count
			}
		}
	}
	return n
}

// useGrants must run before a grant is written.
func (ks *Keyspace) useGrants() {
	ks.useAccounts()
	if !ks.granted.Load() {
		ks.granted.Store(true)
	}
}

// mayHaveGrants reports whether a decision under p must look for any.
func mayHaveGrants(p *Policy) bool { return p.HasGrants() && p.Kind == limit.KindCalendar }

// accountOf returns the account of a key of p, or an empty one.
func (tx *Tx) accountOf(p *Policy, key []byte) (a grants.Account) {
	if !tx.ks.granted.Load() {
		return a
	}
	tx.findIn(codec.Grants, key)
	if stored, ok := tx.v.Object.(*grants.Account); ok && stored.Mark == p.Overrides {
		return *stored
	}
	return a
}

// putAccount applies a change to the account of a key. It cannot fail: see affordGrant. added may be nil.
func (tx *Tx) putAccount(key []byte, h *grants.Head, added *grants.Entry) {
	tx.ks.useGrants()
	tx.findIn(codec.Grants, key)
	tx.db += codec.Grants
	s := tx.scratch()
	s.change = h.AppendChange(s.change[:0], tx.now, added)
	tx.change = limit.Change{Data: s.change}
	_ = tx.changeObject(key, limit.KindGrants, limit.Params{})
	tx.db -= codec.Grants
}

// runningHead returns h for the key's period of now, and the usual length of that, ns. Grants last as long as a count would,
// also after an edit of the calendar. But they follow no temporary override, or an hour at "10 a day" would end those of
// the month. newDay says that the key has just got another billing day, which carries everything over.
func (tx *Tx) runningHead(p *Policy, key []byte, h grants.Head, newDay bool) (_ grants.Head, length int64) {
	s, _ := tx.findStack(p, key, false)
	s.Prune(&p.Policy, Forever-1)
	standing := *p
	applyStack(&standing, &s)
	old := limit.CalendarLimit{Start: h.Start, End: h.End}
	tx.v = limit.Value{Kind: limit.KindCalendar, Limit: old.Params(), W: [3]int64{h.Units}}
	var q request
	tx.requestUnder(&q, &standing, 0, limit.Peek, nil)
	w := limit.CalendarLimitOf(q.Limit)
	carries := q.SameWindow || (newDay && standing.BillingDay() > 0) || w.Convert(h.Units, old, tx.now) > 0
	if !carries {
		h.Units, h.Count = 0, 0
	}
	h.Mark, h.Start, h.End = p.Overrides, w.Start, w.End
	return h, standing.Limit.C
}

// grantedUnits returns the sum of a key's grants in its running period, and the usual length of that. Unless m is Peek, it
// stores a period that an edit has moved, or they would expire with the old one.
func (tx *Tx) grantedUnits(p *Policy, key []byte, m limit.Mode) (units, length int64) {
	stored, found := tx.runningGrants(p, key)
	if !found {
		return 0, 0
	}
	h, length := tx.runningHead(p, key, stored, false)
	if h != stored && h.Units > 0 && m != limit.Peek {
		tx.putAccount(key, &h, nil)
		tx.followCalendar(p, key)
	}
	return h.Units, length
}

// runningGrants returns the head of the key's account if it has units whose stored period has not ended.
func (tx *Tx) runningGrants(p *Policy, key []byte) (h grants.Head, found bool) {
	if mayHaveGrants(p) {
		h = tx.accountOf(p, key).Head
	}
	return h, h.Units > 0 && tx.now < h.End
}

// carryGrants moves the grants of a key into the month of its new billing day, as moveMonth does with its count.
func (tx *Tx) carryGrants(p *Policy, key []byte) {
	if stored, found := tx.runningGrants(p, key); found {
		h, _ := tx.runningHead(p, key, stored, true)
		tx.putAccount(key, &h, nil)
	}
}

// grantsUnder returns the units that grants add to by, which is p with the key's overrides. A temporary override with a
// shorter period gets none, because it would give them again in each of its periods.
func (tx *Tx) grantsUnder(by, p *Policy, key []byte, m limit.Mode) int64 {
	units, length := tx.grantedUnits(p, key, m)
	if by.Limit.C < length {
		return 0
	}
	return units
}

// followCalendar moves the count of a key into its period of now, as its next check would after an edit. Its grants have
// just moved there, and if the count expired before them, they could be spent again.
func (tx *Tx) followCalendar(p *Policy, key []byte) {
	s, _ := tx.findStack(p, key, false)
	s.Prune(&p.Policy, Forever-1)
	by := *p.Usual
	applyStack(&by, &s)
	tx.b.find(tx, key, true)
	if tx.v.Kind != limit.KindCalendar || (tx.v.Limit.A == 0 && !by.IsLifetime()) {
		return
	}
	by.Limit.A = tx.v.Limit.A
	var q request
	tx.requestUnder(&q, &by, 0, limit.Force, nil)
	if q.Limit.C <= tx.v.Limit.C {
		return
	}
	q.CostFollows = true
	if tx.charge(key, &q) == nil && tx.records(&by) {
		tx.addUsage(&by, key, 0, 0, false)
	}
}

func withGrants(units, granted int64) int64 { return min(units+granted, limit.MaxUnits) }

// applyGrants raises the limits of requests that resolve has seen. Their keys are locked, so no request gets the grants
// of a balance after its usage was deleted with them.
func (tx *Tx) applyGrants(all []Request, m limit.Mode) {
	for i := range all {
		r := &all[i]
		if r.stored == nil {
			continue
		}
		units := tx.grantsUnder(r.Policy, r.stored, r.Key, m)
		r.stored = nil
		if units == 0 {
			continue
		}
		by := tx.scratch().policyOf(i, len(all), r.Policy)
		by.Limit.A = withGrants(by.Limit.A, units)
		r.Policy = by
	}
}

// clearBalance takes back all grants of a lifetime quota whose usage is deleted, because the key could otherwise spend
// them again. Their IDs stay. It reports whether there were any.
func (tx *Tx) clearBalance(key []byte) bool {
	if !tx.ks.granted.Load() || tx.db >= Databases {
		return false
	}
	tx.findIn(codec.Grants, key)
	a, ok := tx.v.Object.(*grants.Account)
	if !ok || a.End != limit.LifetimeEnd || a.Units == 0 {
		return false
	}
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := cmp.Or(tx.Policy(name), tx.RetiredPolicy(name))
	if p == nil || p.Overrides != a.Mark {
		return false // an orphan, which some nodes may have freed
	}
	h := a.Head
	h.Units, h.Count = 0, 0
	tx.putAccount(key, &h, nil)
	return true
}
