package engine

import (
	"maps"
	"math/big"
	"slices"

	"github.com/stint-dev/stint/engine/limit"
)

// holding is what one key holds by definition: who took how much when. Nothing in it is
// calculated as package limit does: shares are exact rationals, and there is no formula
// for a wait, it is searched for. It is for small numbers: bounds are tested elsewhere.
type holding struct {
	kind  limit.Kind
	limit limit.Params
	used  *big.Rat // buckets: units used at the instant at
	at    int64
	taken []taking          // windows: in the order of time, one for each time
	held  map[string]taking // leases: by id, until when
	ban   int64
}

type taking struct{ at, units int64 }

func fresh(kind limit.Kind, p limit.Params) *holding {
	return &holding{kind: kind, limit: p, used: new(big.Rat), held: map[string]taking{}}
}

func (h *holding) clone() *holding {
	c := *h
	c.used = new(big.Rat).Set(h.used)
	c.taken = slices.Clone(h.taken)
	c.held = map[string]taking{}
	maps.Copy(c.held, h.held)
	return &c
}

func (h *holding) isBucket() bool { return h.kind == limit.KindBucket || h.kind == limit.KindLeak }

// weight is how much of what was taken at an instant counts at another.
func (h *holding) weight(at, now int64) *big.Rat {
	p := h.limit.C
	switch {
	case h.kind == limit.KindCalendar && now < p: // all that was taken is of this window
		return big.NewRat(1, 1)
	case h.kind == limit.KindCalendar:
		return new(big.Rat)
	case h.kind == limit.KindLog && now < at+p, h.kind != limit.KindLog && now/p == at/p:
		return big.NewRat(1, 1)
	case h.kind == limit.KindSliding && now/p == at/p+1:
		return big.NewRat(p-now%p, p)
	}
	return new(big.Rat)
}

// usage is what counts against the limit.
func (h *holding) usage(now int64) *big.Rat {
	sum := new(big.Rat)
	switch {
	case h.isBucket():
		flown := new(big.Rat).Mul(big.NewRat(h.limit.B, h.limit.C), big.NewRat(now-h.at, 1))
		sum.Sub(h.used, flown)
		if sum.Sign() < 0 {
			return new(big.Rat)
		}
	case h.kind == limit.KindLeases:
		for _, l := range h.held {
			if now < l.at {
				sum.Add(sum, big.NewRat(l.units, 1))
			}
		}
	default:
		for _, t := range h.taken {
			sum.Add(sum, new(big.Rat).Mul(h.weight(t.at, now), big.NewRat(t.units, 1)))
		}
	}
	return sum
}

func (h *holding) empty(now int64) bool { return h.usage(now).Sign() == 0 }

// prune forgets what does not count any more.
func (h *holding) prune(now int64) {
	h.taken = slices.DeleteFunc(h.taken, func(t taking) bool { return h.weight(t.at, now).Sign() == 0 })
}

// up is x rounded up to a multiple of 1/n.
func up(x *big.Rat, n int64) *big.Rat {
	x = new(big.Rat).Mul(x, big.NewRat(n, 1))
	whole := new(big.Int).Add(x.Num(), new(big.Int).Sub(x.Denom(), big.NewInt(1)))
	return new(big.Rat).SetFrac(whole.Div(whole, x.Denom()), big.NewInt(n))
}

// convert is the change to another limit.
func (h *holding) convert(p limit.Params, now int64) {
	old := h.limit
	if h.isBucket() {
		h.used, h.at = h.usage(now), now
		if p.A != old.A {
			h.used = up(new(big.Rat).Mul(h.used, big.NewRat(p.A, old.A)), old.C)
		}
		if p.B != old.B || p.C != old.C {
			h.used = up(h.used, p.C)
		}
	} else if h.kind == limit.KindCalendar {
		// Another zone or unit: the count stays, but not in the next window.
		h.prune(now)
		if p.B > (old.B+old.C)/2 && p.C > old.C && (old.C-old.B)/2 < p.C-p.B && (p.C-p.B)/2 < old.C-old.B {
			h.taken = nil
		}
	} else if h.kind != limit.KindLeases && p.C != old.C {
		h.prune(now)
		if h.kind != limit.KindLog {
			sum := up(h.usage(now), 1).Num().Int64()
			h.taken = []taking{{now, sum}}
		}
	}
	h.limit = p
	h.prune(now)
}

// take counts units more.
func (h *holding) take(units int64, id string, now int64) {
	switch n := len(h.taken); {
	case h.isBucket():
		h.used, h.at = new(big.Rat).Add(h.usage(now), big.NewRat(units, 1)), now
	case h.kind == limit.KindLeases:
		h.held[id] = taking{now + h.limit.C, units}
	case n > 0 && h.taken[n-1].at == now:
		h.taken[n-1].units += units
	default:
		h.taken = append(h.taken, taking{now, units})
	}
}

// giveBack is a refund.
func (h *holding) giveBack(units int64, of limit.Taken, now int64) {
	known, sent := of.Age > 0, now-of.Age
	if known {
		units = min(units, of.Units)
	}
	if h.isBucket() {
		h.used, h.at = h.usage(now), now
		back := big.NewRat(units, 1)
		if known {
			refilled := new(big.Rat).Mul(big.NewRat(h.limit.B, h.limit.C), big.NewRat(of.Age, 1))
			if left := refilled.Sub(big.NewRat(of.Units, 1), refilled); left.Cmp(back) < 0 {
				back = left
			}
		}
		if back.Sign() > 0 {
			h.used.Sub(h.used, back)
		}
		if h.used.Sign() < 0 {
			h.used = new(big.Rat)
		}
		return
	}
	h.prune(now)
	// In a log the first that is no older than the request counts as its own.
	own := slices.IndexFunc(h.taken, func(t taking) bool { return t.at >= sent && t.at <= sent+second })
	for i := len(h.taken) - 1; i >= 0 && units > 0; i-- {
		t := &h.taken[i]
		switch {
		case !known:
		case h.kind == limit.KindLog && (h.weight(sent, now).Sign() == 0 || (t.at >= sent && i != own)),
			h.kind == limit.KindCalendar && sent < h.limit.B,
			h.kind < limit.KindLog && t.at/h.limit.C != sent/h.limit.C:
			continue
		}
		back := min(units, t.units)
		units -= back
		t.units -= back
	}
	h.taken = slices.DeleteFunc(h.taken, func(t taking) bool { return t.units == 0 })
}

// soonest is after how many milliseconds ok holds, which stays true then.
func soonest(now int64, ok func(at int64) bool) int64 {
	lo, hi := int64(0), int64(1)<<26
	if !ok(now + hi*1_000_000) { // a calendar window can last a year
		lo, hi = hi, 1<<36
	}
	for lo < hi {
		if mid := (lo + hi) / 2; ok(now + mid*1_000_000) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	return lo
}

// look is a reply that says how things are, against a limit of most units.
func (h *holding) look(most, now int64) limit.Result {
	left := new(big.Rat).Sub(big.NewRat(most, 1), h.usage(now))
	return limit.Result{
		Allowed: 1, Limit: most,
		Remaining: new(big.Int).Div(left.Num(), left.Denom()).Int64(), // Euclidean: rounded down
		ResetMs:   soonest(now, func(at int64) bool { return h.empty(at) && at >= h.ban }),
	}
}

// decide is one request against a limit of most units; passed says that it was not refused,
// and then it has been taken.
func (h *holding) decide(most, cost int64, m limit.Mode, id string, now int64) (r limit.Result, passed bool, err error) {
	fits := func(cost int64) func(int64) bool {
		return func(at int64) bool {
			return new(big.Rat).Add(h.usage(at), big.NewRat(cost, 1)).Cmp(big.NewRat(most, 1)) <= 0
		}
	}
	lease, renews := h.held[id]
	renews = renews && now < lease.at && cost > 0
	allowed, wait, units := int64(1), int64(0), cost
	switch {
	case renews && lease.units != cost:
		return limit.Result{}, false, limit.ErrLeaseCost
	case renews, m == limit.Force:
	case m == limit.AtMost:
		for allowed = 0; allowed < cost && fits(allowed+1)(now); allowed++ {
		}
		units = allowed
		if allowed == 0 && !fits(min(cost, 1))(now) {
			wait = soonest(now, fits(min(cost, 1)))
		}
	case fits(cost)(now):
		if h.kind == limit.KindLeak {
			wait = soonest(now, h.empty)
		}
	default:
		allowed = 0
		wait = -1
		if cost <= most {
			wait = soonest(now, fits(cost))
		}
	}
	passed = allowed > 0 || wait == 0
	if passed && cost > 0 && m != limit.Peek {
		h.take(units, id, now)
	}
	r = h.look(most, now)
	r.Allowed, r.WaitMs = allowed, wait
	return r, passed, nil
}

// inspect is what Inspect has to tell.
func (h *holding) inspect(now int64) Info {
	r := h.look(h.limit.A, now)
	i := Info{Kind: h.kind, Limit: h.limit, Used: r.Limit - r.Remaining, Remaining: r.Remaining, ResetMs: r.ResetMs}
	h.prune(now)
	if h.kind == limit.KindLog {
		i.Entries = len(h.taken)
	}
	for _, l := range h.held {
		if now < l.at {
			i.Leases++
		}
	}
	if now < h.ban {
		i.BanMs = soonest(now, func(at int64) bool { return at >= h.ban })
	}
	return i
}
