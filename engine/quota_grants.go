package engine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The grants of a key are an account in a hidden database, under the counter's own key and so in its stripe. Like
// overrides, they have the mark of their policy. See quota for how they are spent.

// MaxGrantID is the longest ID of a grant, bytes.
const MaxGrantID = grants.MaxID

// Errors of Grants.Add.
var (
	ErrGrantAmount = errors.New("this ID was used for a grant of another amount: give each grant an ID of its own")

	errGrantKind     = errors.New("only a calendar window has grants")
	errGrantTerms    = errors.New("a grant has an ID of 1 to 128 bytes, and 1 to 9007199254740991 units or as many below 0")
	errGrantOverflow = errors.New("the limit of the key with its grants would exceed 9007199254740991")
	errGrantDebt     = errors.New("the kept units of the key would fall below -9007199254740991")
	errGrantKeep     = fmt.Errorf("%w (kept units and those of one period are different amounts)", ErrGrantAmount)
	errGrantIDs      = fmt.Errorf("the key has had %d grants within 32 days, which is the most: make fewer and larger ones", grants.MaxIDs)
)

// Grants are the units that were added to the calendar quotas of a policy's keys.
type Grants struct {
	tx *Tx
	p  *Policy
}

// GrantsOf returns those of p, which must have a name.
func GrantsOf(tx *Tx, p *Policy) Grants { return Grants{tx, p} }

// loadQuota returns the quota of a key in its running period. It is valid until the next call.
func (g Grants) loadQuota(key []byte) *quota {
	k := &g.tx.scratch().quota
	k.loadCurrentPeriod(g.tx, g.p, key, limit.Peek)
	return k
}

// Units returns what grants add to the limit of a key in its running period, spent or not, with the kept ones.
func (g Grants) Units(key []byte) int64 { return g.loadQuota(key).head.Total() }

// Kept returns what is left of a key's kept units, which is below 0 if more were taken back than granted. found is false if
// it has none in its running period, spent or not.
func (g Grants) Kept(key []byte) (left int64, found bool) {
	h := &g.loadQuota(key).head
	return h.KeptLeft(), h.Kept != 0
}

// Overage returns what a key with grants has used beyond its allowance in its running period. It is 0 for other keys, and
// while some nodes of a cluster are below policy.OverageLevel.
func (g Grants) Overage(key []byte) int64 {
	k := g.loadQuota(key)
	if k.head.Total() == 0 || !supportsOverage(g.tx) {
		return 0
	}
	return k.overage()
}

// HoldingWithoutKept is Tx.Holding without the key's kept units.
func (g Grants) HoldingWithoutKept(key []byte) *Policy {
	by := g.tx.Holding(g.p, key)
	k := &g.tx.scratch().quota
	applied := k.loadGrantedUnits(g.tx, by, g.p, key, limit.Peek)
	if applied == 0 || k.head.Kept <= 0 {
		return by
	}
	without := *by
	view.SetUnits(&without.Limit, max(view.Units(by.Limit)-k.head.Kept, 0))
	return &without
}

// Add adds units to the limit of a key until its period ends, on top of any tier or override. Units below 0 take back at
// most the grants of that period. It reports false for an ID that the key has had within 32 days, and changes nothing.
//
// Errors: ErrGrantAmount, ErrOOM, ErrKey, ErrLevel, ErrCatalog, ErrTooLarge, and those of invalid terms, of a limit that
// would be too high and of too many IDs. After an error nothing has changed.
func (g Grants) Add(key, id []byte, units int64) (added bool, err error) {
	return g.add(key, id, units, false)
}

// AddKept is Add for units that last until they are spent, which is after the allowance and the grants of each period. Units
// below 0 are taken back in full, so a refund that overtakes its payment cancels it. Under a lifetime quota it is Add.
func (g Grants) AddKept(key, id []byte, units int64) (added bool, err error) {
	return g.add(key, id, units, true)
}

func (g Grants) add(key, id []byte, units int64, keep bool) (added bool, err error) {
	tx, p := g.tx, g.p
	switch {
	case p.Kind != limit.KindCalendar:
		return false, errGrantKind
	case len(key) < 1 || len(key) > MaxKey:
		return false, ErrKey
	case len(id) < 1 || len(id) > MaxGrantID || units == 0 || units < -limit.MaxUnits || units > limit.MaxUnits:
		return false, errGrantTerms
	case keep && !supportsKeptGrants(tx):
		return false, ErrLevel
	}
	if err := tx.checkPlansLevel(); err != nil {
		return false, err
	}
	if !p.HasGrants() {
		p, err = tx.enableOverrides(p, func(s *policy.Set) bool { return s.MarkGrants(g.p.Name) })
	}
	switch {
	case err != nil || tx.preparing:
		return false, err
	case p == nil:
		return true, nil // the policy was deleted meanwhile, and the grant would be too
	}
	return GrantsOf(tx, p).addValidated(key, &grants.Entry{ID: string(id), Units: units, Keep: keep && !p.IsLifetime()})
}

// supportsKeptGrants reports whether no node is known to be too old for kept units. They stay on the key's shard, so another one that
// is down does not hold up a payment.
func supportsKeptGrants(tx *Tx) bool {
	return tx.Level() >= policy.OverageLevel || tx.isLevelUnconfirmed(policy.OverageLevel)
}

// addValidated adds a valid grant under a policy that is marked for it.
func (g Grants) addValidated(key []byte, e *grants.Entry) (added bool, err error) {
	tx, p := g.tx, g.p
	applyCalendarUndo(tx, p, key)
	tier, replaced := tx.lastCheckedTier(p, key)
	last, _ := tx.LastChecked(p, key)
	before := g.Units(key)
	added, err = g.store(key, e, last)
	if err == ErrOOM && tx.reclaimExpired() {
		added, err = g.store(key, e, last)
	}
	if !added {
		return false, err
	}
	by := *last
	if tier != nil {
		by = *tx.Holding(tier, key)
	} else {
		view.SetUnits(&by.Limit, unitsWithGrants(max(view.Units(last.Limit)-before, view.Units(p.Limit)), g.Units(key)))
	}
	if !replaced {
		tx.setCounterLimit(&by, key)
	}
	g.updateHistoryLimit(&by, key)
	return true, nil
}

// updateHistoryLimit gives the running period the limit of by, so that its invoice has a grant that no request follows.
func (g Grants) updateHistoryLimit(by *Policy, key []byte) {
	tx := g.tx
	if !tx.recordsHistory(by) {
		return
	}
	h := tx.readHistory(key).Head
	units := max(unitsWithGrants(view.Units(by.Limit), g.loadQuota(key).periodLimitOffset(&h.Period)), 0)
	if tx.CalendarNow() < h.Period.End && h.Period.Limit != units {
		h.Period.Limit = units
		tx.putHistory(key, &h)
	}
}

// store changes the account, the counter and the history in one step. last is the key's LastChecked.
func (g Grants) store(key []byte, e *grants.Entry, last *Policy) (added bool, err error) {
	tx, p := g.tx, g.p
	tx.lockRecordsOf(key)
	defer tx.unlockTogether()
	if repeat, err := g.checkDuplicateID(key, e); repeat || err != nil {
		return false, err
	}
	var k quota
	k.load(tx, p, key)
	k.moveToCurrentPeriod(p, false)
	next := k.head
	next.Add(e, grants.Running{})
	more := next.Total() - k.head.Total()
	switch {
	case more > 0 && tx.highestLimit(p, key)+next.Total() > limit.MaxUnits:
		return false, errGrantOverflow
	case next.Kept < -limit.MaxUnits:
		return false, errGrantDebt
	}
	if err := g.reserveMemory(key, e); err != nil {
		return false, err
	}
	if tx.recordsHistory(p) && supportsOverage(tx) {
		tx.addUsage(last, key, usageDelta{}) // a period with a grant has a row, even without usage
	}
	u, _ := k.usage(last)
	running := k.takeOverSavedDebt(k.runningOverage(u.Overage))
	k.head.Add(e, running)
	e.Until = tx.now + grants.Memory
	k.storeGrants(e)
	k.addGrantsToHistory(more)
	k.moveCounterToCurrentPeriod(p)
	return true, nil
}

// checkDuplicateID reports whether the key has had this grant. The error is for another one with its ID, or one too many.
func (g Grants) checkDuplicateID(key []byte, e *grants.Entry) (repeat bool, err error) {
	a := findGrantAccount(g.tx, g.p, key)
	if a == nil {
		return false, nil
	}
	known := a.Remembered(g.tx.now)
	i := slices.IndexFunc(known, func(old grants.Entry) bool { return old.ID == e.ID })
	switch {
	case i < 0 && len(known) >= grants.MaxIDs:
		return false, errGrantIDs
	case i < 0:
		return false, nil
	case known[i].Units != e.Units:
		return false, ErrGrantAmount
	case known[i].Keep != e.Keep:
		return false, errGrantKeep
	}
	return true, nil
}

// highestLimit is the limit of a key under the highest tier, without grants.
func (tx *Tx) highestLimit(p *Policy, key []byte) int64 {
	s, _ := tx.findOverrides(p, key, false)
	highest := p.Limit
	view.SetUnits(&highest, p.HighestLimit())
	return max(view.Units(highest), view.Units(s.Effect(p.Kind, highest).Limit))
}

// reserveMemory returns an error if a grant cannot be stored. Somebody has paid for it, so it may use the reserve,
// though not the last of it, which is for blocks.
func (g Grants) reserveMemory(key []byte, e *grants.Entry) error {
	const accountBytes = 334 // with one entry
	tx := g.tx
	need := int64(recordBytes + accountBytes + len(key) + len(e.ID))
	if tx.recordsHistory(g.p) {
		need += historyBytes(key, 0)
	}
	if tx.overflowsWriteSet(int(need)) {
		return ErrTooLarge
	}
	return tx.claimMemory(need, tx.ks.headroomBytes(stepsOfReserve))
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
		keys := tx.matchingKeys(codec.Grants+db, func(key []byte) bool { return bytes.HasPrefix(key, prefix) })
		tx.Select(db)
		for _, key := range keys {
			var k quota
			k.load(tx, g.p, key)
			n += k.head.Count + k.head.KeptCount
		}
	}
	return n
}

// mayHaveGrants reports whether a decision under p must look for any.
func mayHaveGrants(p *Policy) bool { return p.HasGrants() && p.Kind == limit.KindCalendar }

func unitsWithGrants(units, granted int64) int64 { return min(units+granted, limit.MaxUnits) }

// addGrants raises a limit by granted units.
func addGrants(l *limit.Params, granted int64) {
	view.SetUnits(l, unitsWithGrants(view.Units(*l), granted))
}

// loadGrantedUnits is loadCurrentPeriod, and returns the units that grants add to by, which is p with the key's overrides. See
// grants.Supply.PausesIn.
func (k *quota) loadGrantedUnits(tx *Tx, by, p *Policy, key []byte, m limit.Mode) int64 {
	if view.Period(by.Limit) < k.loadCurrentPeriod(tx, p, key, m) {
		return 0
	}
	return k.head.Total()
}

// grantedUnits is loadGrantedUnits for a reader.
func (tx *Tx) grantedUnits(by, p *Policy, key []byte) int64 {
	return tx.scratch().quota.loadGrantedUnits(tx, by, p, key, limit.Peek)
}

// applyGrants raises the limits of requests that resolve has seen, and opens their quotas. Their keys are locked, so no
// request gets grants that another has spent.
func (tx *Tx) applyGrants(all []Request, m limit.Mode) {
	for i := range all {
		r := &all[i]
		if !r.mayHaveGrants {
			continue
		}
		s := tx.scratch()
		k := s.quotaForRequest(i, len(all))
		units := k.loadGrantedUnits(tx, r.Policy, r.stored, r.Key, m)
		if k.inCounter.Units == 0 && k.head.Total() == 0 {
			continue
		}
		r.quota = k
		r.Policy = s.copyPolicy(i, len(all), r.Policy)
		addGrants(&r.Policy.Limit, units)
	}
}
