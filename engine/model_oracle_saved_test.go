package engine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// leftCount is the count of a calendar window that a key has left early.
type leftCount struct {
	*holding
	rezoned bool // it went on in the same period of another zone
}

func sameWindow(a, b *holding) bool {
	return a.kind == b.kind && a.limit.B == b.limit.B && a.limit.C == b.limit.C
}

func samePeriod(a, b *holding) bool {
	x, y := a.limit.C-a.limit.B, b.limit.C-b.limit.B
	return a.kind == b.kind && max(x, y) < 2*min(x, y)
}

func (o *oracle) countOf(h *holding) int64 { return h.usage(o.now).Num().Int64() }

func (o *oracle) savedOf(key string) []leftCount {
	o.saved[key] = slices.DeleteFunc(o.saved[key], func(c leftCount) bool { return c.empty(o.now) })
	return o.saved[key]
}

func (o *oracle) returnsTo(c leftCount, h *holding) bool {
	if c.rezoned || !samePeriod(c.holding, h) {
		return sameWindow(c.holding, h)
	}
	moved := c.clone()
	moved.convert(h.limit, o.now)
	return !moved.empty(o.now)
}

// raiseToSaved gives h at least the counts to which it returns. last is the newest of them, or nil.
func (o *oracle) raiseToSaved(key string, h *holding) (last *holding) {
	for _, c := range o.savedOf(key) {
		if o.returnsTo(c, h) {
			h.taken = []taking{{o.now, max(o.countOf(h), o.countOf(c.holding))}}
			last = c.holding
		}
	}
	return last
}

// store replaces what a key holds.
func (o *oracle) store(key string, h *holding) {
	all := o.savedOf(key)
	for i, c := range all {
		all[i].rezoned = c.rezoned || o.returnsTo(c, h)
	}
	all = slices.DeleteFunc(all, func(c leftCount) bool { return sameWindow(c.holding, h) })
	if old := o.find(key); old != nil && old.kind == limit.KindCalendar && !sameWindow(old, h) {
		all = append(all, leftCount{old, samePeriod(old, h)})
	}
	o.saved[key] = all
	o.keys[key] = h
}

// policyOfKey is the policy that a key is named after, with the limit of its override.
func (o *oracle) policyOfKey(key string) policy.Policy {
	_, counter, _ := strings.Cut(key, " ")
	name, _, _ := strings.Cut(counter, ":")
	p := o.named[name]
	overrides := o.overridesOf(counter, o.now)
	if i := slices.IndexFunc(overrides, func(x Override) bool { return !x.Rule.Decides() }); i >= 0 {
		p.Limit = overrides[i].Limit
		p.Zone = cmp.Or(overrides[i].Zone, p.Zone)
	}
	return p
}

// mayOutlastUndo reports whether a count of a former limit reaches beyond one period of a calendar that may have come back.
// The oracle does not know when such a count ends: see TestAnUndoReachesAnIdleKey.
func (o *oracle) mayOutlastUndo() bool {
	for key, h := range o.keys {
		p := o.policyOfKey(key)
		if p.Kind != limit.KindCalendar || o.calendars[p.Name] < 2 || h.empty(o.now) {
			continue
		}
		current := fresh(p.Kind, p.At(o.now))
		beganEarlier := o.now-current.limit.B < 60*second || (h.kind == p.Kind && h.limit.B < current.limit.B)
		if !sameWindow(h, current) && (beganEarlier || !h.empty(current.limit.C)) {
			return true
		}
	}
	return false
}

// noteUndoStored is for a command that stores any undo for its key, which the oracle does not know either.
func (o *oracle) noteUndoStored(key string) {
	p, h := o.policyOfKey(key), o.find(key)
	if p.Kind != limit.KindCalendar || o.calendars[p.Name] < 2 {
		return
	}
	inOtherWindow := h != nil && h.kind == p.Kind && !sameWindow(h, fresh(p.Kind, p.At(o.now)))
	o.undoStored = o.undoStored || inOtherWindow || o.returned(key) != nil
}

// noteCalendar counts a limit that a policy or one of its keys gets.
func (o *oracle) noteCalendar(p *policy.Policy) {
	if p.Kind == limit.KindCalendar {
		o.calendars[p.Name]++
	}
}

// returned is what a key holds if its policy is back in the window of a saved count, or else nil.
func (o *oracle) returned(key string) *holding {
	p := o.policyOfKey(key)
	if p.Kind != limit.KindCalendar {
		return nil
	}
	last := o.raiseToSaved(key, fresh(p.Kind, p.At(o.now)))
	if last == nil {
		return nil
	}
	p.Limit.A = last.limit.A
	h, _ := o.under(&p, key, 0, limit.Peek)
	o.raiseToSaved(key, h)
	if old := o.find(key); old != nil {
		h.ban = old.ban
	}
	return h
}

func (o *oracle) inspect(key string) (i Info, found bool) {
	h, next := o.find(key), o.returned(key)
	if next != nil && (h == nil || h.kind != next.kind || o.countOf(h) != o.countOf(next)) {
		return next.inspect(o.now), true
	}
	if h == nil {
		return i, false
	}
	i = h.inspect(o.now)
	for _, c := range o.savedOf(key) {
		if h.kind != limit.KindCalendar || c.limit.C-c.limit.B > 2*(h.limit.C-h.limit.B) {
			i.Saved = max(i.Saved, o.countOf(c.holding))
		}
	}
	return i, true
}
