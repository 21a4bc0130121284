package loans

import (
	"errors"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// ErrFull is the error for one loan more than Max.
var ErrFull = errors.New("the key has 4096 loans, which is the most: use LIMIT, and keep one id for each borrower")

// View is a token bucket at one instant, with or without loans, and what a command has done to it. The stored value
// stays as it is.
type View struct {
	change
	limit limit.BucketLimit
	live  []Loan // as stored
	lent  int64  // what the loans take from the capacity, with the change
	fresh bool   // the loan of the change is not among live
	dirty bool

	tiered bool // loans count unscaled
}

// Open returns v, which is a token bucket or no value, at now under the limit p. An expired loan counts as used at its
// expiry, because its borrower may have used it until then and not later.
func Open(v *limit.Value, p limit.Params, now int64) View { return OpenUnder(v, p, 0, now) }

// OpenUnder is Open for a limit that may be one of several tiers. ceiling is that of limit.BucketLimit.Carry.
func OpenUnder(v *limit.Value, p limit.Params, ceiling, now int64) View {
	w := View{change: change{now: now, used: v.Bucket()}, limit: limit.BucketLimitOf(p), tiered: ceiling > 0}
	old := limit.BucketLimitOf(v.Limit)
	if b, ok := v.Object.(*Bucket); ok {
		n := b.countExpiredLoans(now)
		w.used, w.live, w.dirty = b.used, b.loans[n:], n > 0
		if n == 0 {
			w.lent = b.lentTokens(view.Units(p))
		} else {
			w.lent = sumLentTokens(w.live, view.Units(p))
		}
		for i := range n {
			l := &b.loans[i]
			w.used, _ = old.Decide(w.used, l.scaleToCapacity(l.Tokens(), old.Capacity), limit.Force, l.Expiry)
		}
	}
	if v.Kind != limit.None {
		w.used, _ = w.limit.Carry(w.used, old, ceiling, now)
		w.dirty = w.dirty || v.Limit != p
	}
	return w
}

// Lent is how much of the capacity is on loan.
func (w *View) Lent() int64 { return w.lent }

// Loans are those that have not expired, without the change. The first to expire comes first.
func (w *View) Loans() []Loan { return w.live }

// availableTokens is how many of admit tokens are neither used nor lent.
func (w *View) availableTokens(admit int64) int64 {
	return w.limit.Look(w.used, w.now).Remaining - (w.limit.Capacity - admit) - w.lent
}

// Look is limit.BucketLimit.Look for a capacity of admit.
func (w *View) Look(admit int64) limit.Result {
	until := latestRefillTime(w.limit, w.used, w.live, w.lent)
	if len(w.id) > 0 {
		until = max(until, latestRefillTime(w.limit, w.used, []Loan{w.loan}, w.lent))
	}
	return limit.Result{Allowed: 1, Limit: admit, Remaining: w.availableTokens(admit), ResetMs: ceilMillis(max(until-w.now, 0))}
}

func ceilMillis(ns int64) int64 { return ns/1_000_000 + min(ns%1_000_000, 1) }

func (w *View) consumeTokens(tokens int64) (forgotten int64) {
	if tokens == 0 {
		return 0
	}
	var r limit.Result
	w.used, r = w.limit.Decide(w.used, tokens, limit.Force, w.now)
	w.dirty = true
	return r.Forgotten
}

// waitMs is how long until cost tokens are free if all borrowers stay silent, or −1 if never. Reports only shorten it.
func (w *View) waitMs(admit, cost int64) int64 {
	if cost > admit {
		return -1
	}
	used, lent, at := w.used, w.lent, w.now
	own := len(w.id) > 0 // the loan of the change has not expired yet
	for live := w.live; ; {
		if len(live) > 0 && live[0].ID == string(w.id) {
			live = live[1:]
		}
		var next *Loan
		if own && (len(live) == 0 || w.loan.Expiry < live[0].Expiry) {
			next, own = &w.loan, false
		} else if len(live) > 0 {
			next, live = &live[0], live[1:]
		}
		if admit-lent >= cost {
			ms := limit.BucketLimit{Capacity: admit - lent, Rate: w.limit.Rate}.WaitMs(used, cost, at)
			if next == nil || ms <= (next.Expiry-at)/1_000_000 {
				return ceilMillis(at-w.now) + ms
			}
		}
		tokens := next.scaleToCapacity(next.Tokens(), w.limit.Capacity)
		at, lent = next.Expiry, lent-tokens
		used, _ = w.limit.Decide(used, tokens, limit.Force, at)
	}
}

// Decide is limit.Request.Decide, with the loans counted against the capacity.
func (w *View) Decide(q *limit.Request) (r limit.Result, store bool) {
	free := w.availableTokens(q.Admit)
	allowed, take, need := int64(1), q.Cost, q.Cost
	if q.Mode == limit.AtMost {
		take, need = min(q.Cost, max(free, 0)), min(q.Cost, 1)
		allowed = take
	}
	if q.Mode != limit.Force && need > free {
		r = w.Look(q.Admit)
		r.Allowed, r.WaitMs = 0, w.waitMs(q.Admit, need)
		q.Reduced = need <= w.availableTokens(w.limit.Capacity)
		return r, w.dirty && q.Mode != limit.Peek && (q.Cost > 0 || q.ByPolicy)
	}
	if q.Mode == limit.Peek {
		take = 0
	}
	forgotten := w.consumeTokens(take)
	r = w.Look(q.Admit)
	r.Allowed, r.Forgotten = allowed, forgotten
	return r, take > 0 || (w.dirty && q.CostFollows && q.Mode != limit.Peek)
}

// Refund is limit.BucketLimit.Refund. It never gives back what is on loan.
func (w *View) Refund(units int64, of limit.Taken) (r limit.Result, store bool) {
	was := w.used
	w.used, _ = w.limit.Refund(w.used, units, of, w.now)
	return w.Look(w.limit.Capacity), units > 0 && w.used != was
}

// Report takes a borrower's totals, and returns by how much they have grown. Lower ones are from a late message, and
// change nothing. It returns false if they are not those of a loan that the key has. id must stay as it is.
func (w *View) Report(id []byte, t Totals) (more Totals, ok bool) {
	var l Loan
	i := findLoan(w.live, id)
	if i >= 0 {
		l = w.live[i]
	}
	all := Totals{max(t.Used, l.Used), max(t.Back, l.Back), max(t.Allowed, l.Allowed), max(t.Refused, l.Refused), max(t.Banned, l.Banned)}
	if all.Used+all.Back > l.Granted {
		return Totals{}, false
	}
	more = Totals{all.Used - l.Used, all.Back - l.Back, all.Allowed - l.Allowed, all.Refused - l.Refused, all.Banned - l.Banned}
	capacity := w.limit.Capacity
	w.consumeTokens(l.scaleToCapacity(more.Used, capacity))
	if i >= 0 && (l.scaleToCapacity(l.Tokens(), capacity) != l.Tokens() || w.lent == limit.MaxUnits) { // the sum may have saturated
		w.lent = min(sumLentTokens(w.live[:i], capacity)+sumLentTokens(w.live[i+1:], capacity), limit.MaxUnits)
	} else {
		w.lent -= l.Tokens()
	}
	// The borrower learns of this limit now, so what it still has counts in full.
	l.Totals, l.Capacity = all, capacity
	if w.tiered {
		l.Capacity = unscaled
	}
	w.id, w.loan, w.fresh, w.lent = id, l, i < 0, w.lent+l.Tokens()
	return more, true
}

// Fresh reports whether the key had no loan with the id of Report.
func (w *View) Fresh() bool { return w.fresh }

// Remembers reports whether the totals of Report are stored, after Renew.
func (w *View) Remembers() bool { return len(w.id) > 0 }

// WriteOff returns the bucket with all loans used now.
func (w *View) WriteOff() limit.Bucket {
	b, _ := w.limit.Decide(w.used, w.lent, limit.Force, w.now)
	return b
}

// Exhausted reports whether the total of the loan would overflow if it had want tokens.
func (w *View) Exhausted(want, admit int64) bool {
	return w.loan.Used+w.loan.Back+min(want, admit) > limit.MaxUnits
}

// Lend tops up the loan of Report to want tokens, as far as they are free, and returns how many it has added.
func (w *View) Lend(want, admit int64) (granted int64) {
	granted = max(min(want-w.loan.Tokens(), w.availableTokens(admit)), 0)
	w.loan.Granted += granted
	w.lent += granted
	return granted
}

// Renew makes the loan of Report last for at least ttl ns, and returns it. A new one with nothing to remember is not
// kept, so ids that get no tokens take no memory.
func (w *View) Renew(ttl int64) (Loan, error) {
	w.loan.Expiry = max(w.loan.Expiry, w.now+ttl)
	switch {
	case w.fresh && (ttl == 0 || (w.loan.Granted == 0 && w.loan.Totals == Totals{})):
		w.id = nil
	case w.fresh && len(w.live) == Max:
		return Loan{}, ErrFull
	default:
		w.dirty = true
	}
	return w.loan, nil
}

// Changed reports whether there is anything to store after Renew.
func (w *View) Changed() bool { return w.dirty }

// Plain returns the bucket if it has no loans, and so needs no object.
func (w *View) Plain() (b limit.Bucket, ok bool) { return w.used, len(w.live) == 0 && len(w.id) == 0 }

// AppendChange appends the Data of the limit.Change that stores the view.
func (w *View) AppendChange(dst []byte) []byte { return w.appendEncoded(dst) }
