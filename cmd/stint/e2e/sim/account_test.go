//go:build unix

package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// This file is the model of one customer's tiers, overrides and grants. It follows the manual, and shares no code with
// the engine.

// The limits of the policies of customers, by the name in a check.
var tierLimits = map[string]int64{"quota": 10, "quota@free": 10, "quota@pro": 40, "prepaid": 0}

type layerKind int

const (
	wholeLimit layerKind = iota
	addition
	factor
	blocker
)

// lifespan is how long a layer lasts. They are so far apart that a shorter one ends sooner, whenever in a run each is set.
type lifespan int

const (
	standingLayer lifespan = iota
	longerLayer
	longLayer // outlasts a run
	briefLayer
)

var lifespanWords = [...]string{longerLayer: " FOR 2d", longLayer: " FOR 12h", briefLayer: " FOR 1s"}

type layer struct {
	kind  layerKind
	units int64
	lasts lifespan
}

func (l layer) isBlock() bool { return l.kind == blocker }

// outlasts reports whether l ends later than a layer that is set after it.
func (l layer) outlasts(next layer) bool { return l.lasts < next.lasts }

// replaces is the manual's table of what a new override replaces.
func (l layer) replaces(old layer, keepBlock bool) bool {
	switch {
	case l.isBlock():
		return old.isBlock() && !old.outlasts(l)
	case l.kind != wholeLimit:
		return false
	case l.lasts == standingLayer:
		return !keepBlock || !old.isBlock()
	}
	isTemporaryLimit := old.kind == wholeLimit && old.lasts != standingLayer
	return isTemporaryLimit && (!old.outlasts(l) || old.units == l.units)
}

// account is all that the server knows about a customer.
type account struct {
	layers        []layer // the lowest first
	used, granted int64
	grantIDs      []string
}

func (a *account) remove(which func(layer) bool) (found bool) {
	had := len(a.layers)
	a.layers = slices.DeleteFunc(a.layers, which)
	return len(a.layers) < had
}

// isBlocked reports whether no whole limit covers the newest block. A raise lifts none.
func (a *account) isBlocked() (blocked bool) {
	for _, l := range a.layers {
		blocked = l.isBlock() || (blocked && l.kind != wholeLimit)
	}
	return blocked
}

// countTemporary returns how many layers of a kind are temporary.
func (a *account) countTemporary(kind layerKind) (n int) {
	for _, l := range a.layers {
		if l.kind == kind && l.lasts != standingLayer {
			n++
		}
	}
	return n
}

// extendFactor prolongs the same factor, if the key has it. One that a whole limit covers comes to the top, so that the
// command has an effect.
func (a *account) extendFactor(next layer) (found bool) {
	i := slices.IndexFunc(a.layers, func(l layer) bool { return l.kind == factor && l.units == next.units })
	if i < 0 {
		return false
	}
	next.lasts = min(next.lasts, a.layers[i].lasts)
	a.layers[i] = next
	if slices.ContainsFunc(a.layers[i:], func(l layer) bool { return l.kind == wholeLimit }) {
		a.layers = append(slices.Delete(a.layers, i, i+1), next)
	}
	return true
}

func (a *account) limitUnder(tier string) int64 {
	limit := tierLimits[tier]
	for _, l := range a.layers {
		switch l.kind {
		case wholeLimit:
			limit = l.units
		case addition:
			limit += l.units
		case factor:
			limit *= l.units
		}
	}
	return limit + a.granted
}

// operation is a command, with KEY for the customer's key, and its effect, which returns the reply.
type operation struct {
	command string
	apply   func(*account) string
}

func (o operation) isGrant() bool { return strings.HasPrefix(o.command, "GRANT") }

func replyOf(found bool) string {
	if found {
		return "1"
	}
	return "0"
}

// describeCheck is what the model says of a reply to LIMIT.
func describeCheck(w row) string {
	if w.reason == "blocked" {
		return w.reason
	}
	return fmt.Sprintf("%s, %d of %d left", w.reason, w.remaining, w.limit)
}

func spend(tier string, cost int64) operation {
	return operation{fmt.Sprint("LIMIT ", tier, " KEY ", cost), func(a *account) string {
		w := row{reason: "ok", limit: a.limitUnder(tier)}
		switch {
		case a.isBlocked():
			w.reason = "blocked"
		case a.used+cost > w.limit:
			w.reason = "quota"
		default:
			a.used += cost
		}
		w.remaining = w.limit - a.used
		return describeCheck(w)
	}}
}

// peek is a check of one unit that charges nothing.
func peek(tier string) operation {
	return operation{"LIMIT " + tier + " KEY 1 PEEK", func(a *account) string {
		w := row{reason: "ok", limit: a.limitUnder(tier)}
		w.remaining = w.limit - a.used
		switch {
		case a.isBlocked():
			w.reason = "blocked"
		case w.remaining < 1:
			w.reason = "quota"
		}
		return describeCheck(w)
	}}
}

func readUsage(policy string) operation {
	return operation{"USAGE " + policy + " KEY", func(a *account) string { return fmt.Sprint("used ", a.used) }}
}

func grant(policy string, units int64, id string) operation {
	return operation{fmt.Sprint("GRANT ", policy, " KEY ", units, " ID ", id), func(a *account) string {
		if slices.Contains(a.grantIDs, id) {
			return "0"
		}
		a.granted, a.grantIDs = max(a.granted+units, 0), append(a.grantIDs, id)
		slices.Sort(a.grantIDs)
		return "1"
	}}
}

// setLayer is OVERRIDE SET. Raises must be temporary.
func setLayer(policy string, l layer, keepBlock bool) operation {
	forms := [...]string{wholeLimit: "N month", addition: "+N", factor: "xN", blocker: "BLOCK"}
	words := strings.Replace(forms[l.kind], "N", fmt.Sprint(l.units), 1)
	command := fmt.Sprint("OVERRIDE SET ", policy, " KEY ", words, lifespanWords[l.lasts])
	if keepBlock {
		command += " KEEPBLOCK"
	}
	return operation{command, func(a *account) string {
		if l.kind == factor && a.extendFactor(l) {
			return "OK"
		}
		a.remove(func(old layer) bool { return l.replaces(old, keepBlock) })
		a.layers = append(a.layers, l)
		if keepBlock && l.kind == wholeLimit { // a raise leaves the blocks where they are
			blocks := slices.DeleteFunc(slices.Clone(a.layers), func(l layer) bool { return !l.isBlock() })
			a.remove(layer.isBlock)
			a.layers = append(a.layers, blocks...)
		}
		return "OK"
	}}
}

func endBlocks(policy string) operation {
	return operation{"OVERRIDE DEL " + policy + " KEY BLOCK", func(a *account) string { return replyOf(a.remove(layer.isBlock)) }}
}

// endTop ends the highest layer that is no block.
func endTop(policy string) operation {
	return operation{"OVERRIDE DEL " + policy + " KEY TOP KEEPBLOCK", func(a *account) string {
		for i, l := range slices.Backward(a.layers) {
			if !l.isBlock() {
				a.layers = slices.Delete(a.layers, i, i+1)
				return "1"
			}
		}
		return "0"
	}}
}

func endAll(policy string) operation {
	return operation{"OVERRIDE DEL " + policy + " KEY", func(a *account) string {
		return replyOf(a.remove(func(layer) bool { return true }))
	}}
}

// expire is the passing of a brief layer's time.
var expire = operation{apply: func(a *account) string {
	a.remove(func(l layer) bool { return l.lasts == briefLayer })
	return ""
}}

// candidate is a state that the server may have.
type candidate struct {
	account
	spent uint // a bit for each of model.unanswered that has taken effect
}

func (c candidate) after(o operation) (next candidate, reply string) {
	c.layers, c.grantIDs = slices.Clone(c.layers), slices.Clone(c.grantIDs)
	reply = o.apply(&c.account)
	return c, reply
}

// model is all states that explain the replies so far. A command without a reply may take effect once at any later
// time, or never.
type model struct {
	candidates []candidate
	unanswered []operation
}

func newModel() *model { return &model{candidates: []candidate{{}}} }

// loseReply records a command whose effect is unknown. The attempts of a grant have one effect together.
func (m *model) loseReply(o operation) {
	known := slices.ContainsFunc(m.unanswered, func(old operation) bool { return old.command == o.command })
	if !o.isGrant() || !known {
		m.unanswered = append(m.unanswered, o)
	}
}

// reachable returns the candidates after any of the unanswered commands, in any order.
func (m *model) reachable() []candidate {
	var all []candidate
	seen := map[string]bool{}
	for queue := slices.Clone(m.candidates); len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		text := fmt.Sprint(c)
		if seen[text] {
			continue
		}
		seen[text], all = true, append(all, c)
		for i, o := range m.unanswered {
			if c.spent&(1<<i) == 0 {
				next, _ := c.after(o)
				next.spent |= 1 << i
				queue = append(queue, next)
			}
		}
	}
	return all
}

// observe keeps the candidates that explain a reply. If there are none, it returns the replies that they would give.
func (m *model) observe(o operation, got string) (want []string) {
	var kept []candidate
	replies := map[string]bool{}
	for _, c := range m.reachable() {
		next, reply := c.after(o)
		replies[reply] = true
		if reply == got {
			kept = append(kept, next)
		}
	}
	if kept == nil {
		return slices.Sorted(maps.Keys(replies))
	}
	m.candidates = kept
	if o.isGrant() {
		m.forget(o)
	}
	return nil
}

// forget drops the unanswered attempts of a grant that is acknowledged, because they can have no further effect.
func (m *model) forget(grant operation) {
	i := slices.IndexFunc(m.unanswered, func(o operation) bool { return o.command == grant.command })
	if i < 0 {
		return
	}
	m.unanswered = slices.Delete(m.unanswered, i, i+1)
	for j := range m.candidates {
		spent := &m.candidates[j].spent
		*spent = *spent>>(i+1)<<i | *spent&(1<<i-1)
	}
}

func TestTheModelOfCustomersCanFail(t *testing.T) {
	type exchange struct {
		operation
		reply string // "": it is lost
	}
	order, block := grant("prepaid", 5, "a"), exchange{setLayer("quota", layer{kind: blocker}, false), "OK"}
	raise := setLayer("quota", layer{addition, 5, longLayer}, false)
	set := func(kind layerKind, units int64, lasts lifespan) exchange {
		return exchange{setLayer("quota", layer{kind, units, lasts}, false), "OK"}
	}
	trial, double, end := set(wholeLimit, 30, longerLayer), set(factor, 2, longLayer), exchange{endTop("quota"), "1"}
	// All replies but the last are right.
	for name, exchanges := range map[string][]exchange{
		"a grant counts twice":       {{order, ""}, {order, ""}, {order, "0"}, {peek("prepaid"), "ok, 10 of 10 left"}},
		"a grant is lost":            {{order, "1"}, {peek("prepaid"), "quota, 0 of 0 left"}},
		"an ID is forgotten":         {{order, "1"}, {order, "1"}},
		"a balance is overdrawn":     {{order, "1"}, {spend("prepaid", 5), "ok, 0 of 5 left"}, {spend("prepaid", 1), "ok, 0 of 5 left"}},
		"a raise lifts a block":      {block, {raise, "OK"}, {peek("quota"), "ok, 15 of 15 left"}},
		"an unblock ends a raise":    {{raise, "OK"}, block, {endBlocks("quota"), "1"}, {peek("quota@pro"), "ok, 40 of 40 left"}},
		"a tier has its own count":   {{spend("quota", 3), "ok, 7 of 10 left"}, {peek("quota@pro"), "ok, 40 of 40 left"}},
		"a short limit ends a trial": {trial, set(wholeLimit, 20, longLayer), end, {peek("quota"), "ok, 10 of 10 left"}},
		"a trial is not shortened":   {trial, set(wholeLimit, 30, longLayer), end, {peek("quota"), "ok, 30 of 30 left"}},
		"a factor skips a trial":     {trial, double, {peek("quota"), "ok, 30 of 30 left"}},
		"a factor compounds":         {double, double, {peek("quota"), "ok, 40 of 40 left"}},
		"a late raise is taken back": {{raise, ""}, {peek("quota"), "ok, 10 of 10 left"}, {peek("quota"), "ok, 15 of 15 left"}, {peek("quota"), "ok, 10 of 10 left"}},
	} {
		m := newModel()
		for i, e := range exchanges {
			if e.reply == "" {
				m.loseReply(e.operation)
				continue
			}
			want := m.observe(e.operation, e.reply)
			if (want != nil) != (i == len(exchanges)-1) {
				t.Errorf("%s: %s replies %q, and the model wants %q", name, e.command, e.reply, want)
			}
		}
	}
}
