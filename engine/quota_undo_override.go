package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// This file handles the end of an override whose period outlasts the key's normal period, such as a yearly override
// on a monthly quota. This is treated like a calendar rollback: see quota_undo.go. Nothing is written when a
// temporary override expires, so its end time is stored in advance, with the saved counts.

// updateWindowAfterOverrideEdit runs after a key's overrides change. If an override with a longer window has ended, it moves
// the quota back to the normal window. It also stores when any such temporary override will end.
func updateWindowAfterOverrideEdit(tx *Tx, p *Policy, key []byte, old, next *layers.Stack) {
	if p.Kind != limit.KindCalendar {
		return
	}
	k := quota{tx: tx, key: key}
	left := windowWithOverrides(tx, p, old, tx.now, tx.now)
	endsOverride := old.Effect(p.Kind, p.Limit).Replaced && view.Period(next.Effect(p.Kind, p.Limit).Limit) == view.Period(p.Limit)
	outlasts := left.Outlasts(windowWithOverrides(tx, p, next, tx.now, tx.now))
	if endsOverride && outlasts && k.findCounter(false) && grants.WindowOf(tx.v.Kind, &tx.v.Limit).Matches(left) {
		moveQuotaToCurrentPeriod(tx, p, key)
	}
	if end := lastOverrideEnd(tx, p, next); end != k.findOverrideEnd() {
		k.storeSavedRecord(k.findSavedCounts(), end)
	}
}

// changesCalendar reports whether replacing a key's overrides changes the calendar window of its counter or its
// grants.
func changesCalendar(tx *Tx, p *Policy, old, next *layers.Stack) bool {
	differs := func(beyond int64) bool {
		return windowWithOverrides(tx, p, old, beyond, tx.now) != windowWithOverrides(tx, p, next, beyond, tx.now)
	}
	return p.Kind == limit.KindCalendar && (differs(tx.now) || differs(Forever-1))
}

// lastOverrideEnd returns the latest expiry among the temporary overrides whose calendar window outlasts the window
// that applies after them. It returns the zero value if there are none.
func lastOverrideEnd(tx *Tx, p *Policy, s *layers.Stack) (end savedcount.OverrideEnd) {
	for _, layer := range s.Layers {
		if layer.Rule != policy.OtherLimit || layer.Until > limit.MaxTime {
			continue
		}
		last := layer.Until - 1
		left := windowWithOverrides(tx, p, s, last, last)
		if left.Outlasts(windowWithOverrides(tx, p, s, layer.Until, last)) {
			end = savedcount.OverrideEnd{At: max(end.At, last), Until: max(end.Until, left.End)}
		}
	}
	return end
}

// windowWithOverrides returns the key's calendar window at the given time. It applies only the overrides with Until
// > beyond. Both times are in unix ns.
func windowWithOverrides(tx *Tx, p *Policy, s *layers.Stack, beyond, at int64) grants.Window {
	lasting := s.Clone()
	lasting.Prune(&p.Policy, beyond)
	by := *p
	applyOverrides(&by, &lasting)
	return windowAt(tx, &by, at)
}
