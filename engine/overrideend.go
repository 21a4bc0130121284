package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// This file ends an override whose period would outlast the key's own, such as a year under a monthly quota. That is an undo:
// see undo.go. Nothing is written when a temporary override expires, so its end is stored in advance, beside the saved counts.

// endCalendarOverrides runs after the overrides of a key of p have changed.
func endCalendarOverrides(tx *Tx, p *Policy, key []byte, old, next *layers.Stack) {
	if p.Kind != limit.KindCalendar || !tx.hasKeyLevel(policy.UndoLevel) {
		return
	}
	k := quota{tx: tx, key: key}
	left, outlasts := leftWindow(tx, p, old, next, tx.now)
	endsOverride := outlasts && old.Effect(p.Kind, p.Limit).Replaced
	if endsOverride && k.findCounter(false) && grants.WindowOf(tx.v.Kind, &tx.v.Limit).Matches(left) {
		by, _ := tx.LastChecked(p, key)
		convertQuota(tx, p, by, key)
	}
	if end := lastOverrideEnd(tx, p, next); end != k.findOverrideEnd() {
		k.storeSavedRecord(k.findSaved(), end)
	}
}

// lastOverrideEnd returns the latest expiry of a layer whose window would outlast the window beneath, or the zero value.
func lastOverrideEnd(tx *Tx, p *Policy, s *layers.Stack) (end savedcount.OverrideEnd) {
	for _, layer := range s.Layers {
		at := layer.Until
		if layer.Rule != policy.OtherLimit || at > limit.MaxTime {
			continue
		}
		before := s.Clone()
		before.Prune(&p.Policy, at-1)
		after := s.Clone()
		after.Prune(&p.Policy, at)
		if left, outlasts := leftWindow(tx, p, &before, &after, at-1); outlasts {
			end = savedcount.OverrideEnd{At: max(end.At, at-1), Until: max(end.Until, left.End)}
		}
	}
	return end
}

// leftWindow returns the window of a key under one stack at a time, unix ns. outlasts says that the next stack has another
// window, which ends no later.
func leftWindow(tx *Tx, p *Policy, old, next *layers.Stack, at int64) (left grants.Window, outlasts bool) {
	windowUnder := func(s *layers.Stack) grants.Window {
		by := *p
		applyStack(&by, s)
		return windowAt(tx, &by, at)
	}
	left = windowUnder(old)
	entered := windowUnder(next)
	return left, left != entered && left.End >= entered.End
}
