package engine

import (
	"bytes"
	"cmp"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The limit of a calendar quota is the allowance, which the tier and the overrides give, plus the grants. A charge uses what
// is left of the allowance, and the rest is overage, which the grants pay for:
//
//	remaining = max(0, allowance − (used − overage)) + grants − overage
//
// A counter stores the limit and the count. While the allowance stays the same, the overage follows from those and the
// grants, so whatever changes one of the three goes through a quota. Below policy.OverageLevel, grants only raise the limit.

// quota is the counter of a calendar quota together with its account. It is valid while the key's stripe stays locked.
type quota struct {
	tx  *Tx
	key []byte

	head      grants.Head   // zero if the key has no account
	stored    grants.Window // the period of the stored head
	dirty     bool          // the account has another head, because its period has ended or moved
	inCounter grants.Supply // the grants that the stored limit of the counter includes
}

// supportsOverage reports whether all nodes of the shard know what overage is.
func supportsOverage(tx *Tx) bool { return tx.isLevelActive(policy.OverageLevel) }

// load reads the account of a key of p, which may be nil.
func (k *quota) load(tx *Tx, p *Policy, key []byte) {
	*k = quota{tx: tx, key: key}
	if p == nil || !p.HasGrants() {
		return
	}
	a := findGrantAccount(tx, p, key)
	if a == nil {
		return
	}
	k.head = a.Head
	k.stored = a.Window
	k.inCounter = a.Supply()
	expired := a.End != 0 && tx.now >= a.End
	if at, period := k.pendingGrantsUndo(p); at > 0 && tx.now >= period.End {
		k.replayUndo(at, period)
	}
	if k.head.End != 0 && tx.now >= k.head.End {
		k.head.EndPeriod(k.head.End)
		k.dirty = true
	}
	if expired { // and so has the counter that included the stored grants
		k.inCounter = k.head.Supply()
	}
}

// loadByKey is open for the policy that the key is named after, even if that is retired. A head whose period has ended
// gets the running one, or an overage that is stored with it would never end.
func (k *quota) loadByKey(tx *Tx, key []byte) {
	var p *Policy
	if tx.ks.usesGrants.Load() && tx.db < Databases {
		name, _, _ := bytes.Cut(key, []byte(":"))
		set := tx.b.policies()
		p = cmp.Or(set.Get(name), set.Retired(name))
	}
	k.load(tx, p, key)
	if k.head.End == 0 && k.hasActiveGrants() && mayHaveGrants(p) {
		k.moveToCurrentPeriod(p, false)
	}
}

// findGrantAccount returns the account of a key of p, or nil. It is valid until the next write.
func findGrantAccount(tx *Tx, p *Policy, key []byte) *grants.Account {
	if !tx.ks.usesGrants.Load() {
		return nil
	}
	tx.findHidden(codec.Grants, key)
	a, ok := tx.v.Object.(*grants.Account)
	if !ok || a.Mark != p.Overrides {
		return nil // an orphan, which some nodes may have freed
	}
	return a
}

// findCounter finds the key, and reports whether it has a calendar window that is running. A ban can keep an ended one.
func (k *quota) findCounter(decide bool) bool {
	tx := k.tx
	tx.b.find(tx, k.key, decide)
	return tx.v.Kind == limit.KindCalendar && tx.now < view.End(tx.v.Limit)
}

// counterUsage returns the usage of the calendar window that was found.
func (k *quota) counterUsage() grants.Usage {
	v := &k.tx.v
	return grants.UsageOf(v, k.inCounter.Allowance(&v.Limit))
}

// tracksOverageIn reports whether the account has the overage of a calendar window.
func (k *quota) tracksOverageIn(window *limit.Params) bool {
	return k.head.TracksOverage() && !k.head.Supply().PausesIn(window)
}

// reconcileUsage corrects the usage in a window by the saved count and by the account, so that no loss of a counter brings
// units back. covered is what an allowance is known to have covered of u. The key must be the one that was found.
func (k *quota) reconcileUsage(u grants.Usage, covered int64, window *limit.Params) grants.Usage {
	if saved, found := k.savedCountFor(window); found {
		covered = max(covered, saved.Covered)
		u.Used = max(u.Used, saved.Used)
		u.Overage = min(max(u.Overage, saved.Debt), u.Used-saved.Covered)
	}
	if !k.tracksOverageIn(window) {
		return u
	}
	u.Overage = k.head.Overage
	return u.Covering(covered)
}

// reconciledCounterUsage is reconcileUsage for the calendar window that was found.
func (k *quota) reconciledCounterUsage() grants.Usage {
	window := k.tx.v.Limit
	u := k.counterUsage()
	return k.reconcileUsage(u, u.Covered(), &window)
}

// usageForRequest returns the usage of the value that was found, as a request with that allowance sees it.
func (k *quota) usageForRequest(q *request, allowance int64) grants.Usage {
	var u grants.Usage
	v := &k.tx.v
	same := v.Limit == q.Limit || q.SameWindow
	if !same && k.hasMissedRenewal(&q.Limit) {
		return k.reconcileUsage(u, 0, &q.Limit)
	}
	switch v.Kind {
	case limit.None, limit.KindNumber, limit.KindData:
	case limit.KindCalendar:
		if same || limit.CalendarLimitOf(q.Limit).Convert(1, limit.CalendarLimitOf(v.Limit), k.tx.now) > 0 {
			u = k.counterUsage()
		}
	default: // it does not say which of its units were overage
		converted := v.As(limit.KindCalendar, q.Limit, k.tx.now)
		u = u.Add(view.Quota(&converted).Used(), allowance)
		return k.reconcileUsage(u, 0, &q.Limit)
	}
	return k.reconcileUsage(u, u.Covered(), &q.Limit)
}

// usage returns that of the key as its next check under p would see it. The limit of p includes the grants.
func (k *quota) usage(p *Policy) (u grants.Usage, allowance int64) {
	k.findCounter(false)
	var q request
	k.tx.initRequest(&q, p, 0, limit.Peek, nil)
	allowance = k.head.Supply().Allowance(&q.Limit)
	return k.usageForRequest(&q, allowance), allowance
}

// overage returns that of the running period.
func (k *quota) overage() int64 {
	if k.head.TracksOverage() {
		return k.head.Overage
	}
	if !k.findCounter(false) {
		return 0
	}
	if isLifetime(&k.tx.v) != (k.head.End == limit.LifetimeEnd) {
		return 0 // the counter has outlived another policy with this name
	}
	return k.counterUsage().Overage
}

// runningOverage returns what the account must know if it begins to track the overage. overage is that of the counter.
func (k *quota) runningOverage(overage int64) grants.Running {
	if k.head.TracksOverage() {
		return k.head.Running
	}
	if k.findCounter(false) && k.head.Supply().PausesIn(&k.tx.v.Limit) {
		overage = min(overage, k.head.Units) // kept units pay no debt of a throttle
	}
	return grants.Running{Overage: overage, Since: k.minReceiptStamp()}
}

// minReceiptStamp returns the lowest stamp of the receipts whose requests the counter has.
func (k *quota) minReceiptStamp() int64 {
	afterReset := k.tx.findResetMarker(codec.Resets, k.key) + 1
	return max(k.head.Start, k.head.Last.End, afterReset)
}

// excessAfterDowngrade returns what a check in a window need not count of a usage. Without grants it counts all, so that a downgrade
// shows how far the key is above its limit.
func (k *quota) excessAfterDowngrade(u grants.Usage, window *limit.Params) int64 {
	supply := k.head.Supply()
	if supply.In(window) == 0 {
		return 0
	}
	return u.Excess(supply.Allowance(window))
}

// storeCounter stores the calendar window that was found with a usage, and with the limit that the caller has given it.
// exists says that the key has a record. That may always grow by the word of the overage, because an error would hand a
// limit that works to its failure mode.
func (k *quota) storeCounter(u grants.Usage, exists bool) error {
	tx, v := k.tx, &k.tx.v
	k.inCounter = k.head.Supply()
	u.Store(v, k.inCounter.Allowance(&v.Limit))
	if !supportsOverage(tx) {
		view.Quota(v).DropOverage()
	}
	usual := tx.extra
	if exists {
		tx.extra.moved = unlimitedHeadroom
	}
	err := tx.storeCounter(k.key, v.Kind, v.Limit)
	tx.extra = usual
	return err
}

// storeOverage tells the account the overage in a window, if it tracks that. tx.v stays, but must be found again
// before a write.
func (k *quota) storeOverage(overage int64, window *limit.Params) {
	if overage == k.head.Overage || !k.tracksOverageIn(window) {
		return
	}
	counter := k.tx.v
	k.head.Overage = overage
	if k.dirty {
		k.storeHead(nil)
	} else {
		s := k.tx.scratch()
		s.change = grants.AppendOverage(s.change[:0], overage)
		k.changeAccount(s.change)
	}
	k.tx.v = counter
}

// storeHead stores the head, and the ID of a grant unless that is nil.
func (k *quota) storeHead(added *grants.Entry) {
	tx := k.tx
	tx.ks.markGrantsUsed()
	tx.noteGrantsChanged()
	s := tx.scratch()
	s.change = k.head.AppendChange(s.change[:0], tx.now, added)
	k.changeAccount(s.change)
	k.dirty = false
}

// changeAccount cannot fail: see Grants.afford.
func (k *quota) changeAccount(change []byte) {
	tx := k.tx
	tx.findHidden(codec.Grants, k.key)
	tx.changeHidden(codec.Grants, k.key, limit.KindGrants, change)
}

// storeGrants is storeHead that also puts the new grants into the limit of the counter, whose allowance and usage stay.
func (k *quota) storeGrants(added *grants.Entry) {
	k.storeHead(added)
	if supportsOverage(k.tx) && k.findCounter(true) {
		window := &k.tx.v.Limit
		k.setCounterLimit(unitsWithGrants(k.inCounter.Allowance(window), k.head.Supply().In(window)))
	}
	k.inCounter = k.head.Supply()
}

// setCounterLimit gives the calendar window that was found another limit, and leaves its usage.
func (k *quota) setCounterLimit(units int64) {
	u := k.counterUsage()
	view.SetUnits(&k.tx.v.Limit, units)
	_ = k.storeCounter(u, true)
}
