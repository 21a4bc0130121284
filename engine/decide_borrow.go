package engine

import (
	"cmp"

	"github.com/stint-dev/stint/engine/internal/loans"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Bounds of loans.
const (
	MaxLoans   = loans.Max    // of one key
	MaxLoanID  = loans.MaxID  // bytes; the shortest has one
	MaxLoanTTL = loans.MaxTTL // ns
)

// ErrLoansFull: the key has MaxLoans loans already. Nothing was changed.
var ErrLoansFull = loans.ErrFull

type (
	// Loan is the account of one borrower of a key.
	Loan = loans.Loan
	// LoanTotals are what a borrower has reported since its id began.
	LoanTotals = loans.Totals
)

// Borrowing is a borrower's report and request. Its numbers are within 0 … limit.MaxUnits.
type Borrowing struct {
	ID   []byte
	Want int64 // tokens that the loan should have
	LoanTotals
	TTL int64 // ns, up to MaxLoanTTL; 0: three horizons

	// AnyCaller says that the tokens are for requests from several addresses. None are lent then while the policy
	// has an override of an address or a network, which would not apply to them.
	AnyCaller bool
	// AnyUnblocked says that the tokens are for requests with Policy.UnlessBlocked, so Grant.AddressBlocks is wanted.
	AnyUnblocked bool
}

// Grant is the answer to a Borrowing. Its Decision is that of a request for one token if more were wanted and none
// was granted, except that Allowed is the tokens that were.
type Grant struct {
	Decision
	Total     int64 // tokens granted since the id began
	Lost      bool  // the totals are not those of a loan that the key has, and Total is 0
	HorizonMs int64 // when to report again; 0: nothing is lent, so use Limit

	// AddressBlocks says that the policy may have a blocked address or network. It is set only for AnyUnblocked.
	AddressBlocks bool
}

// Borrow takes a borrower's report, and lends it tokens of a token bucket. They count against the capacity in every
// decision on the key, and refill only after they are reported used or the loan has expired. Reports are totals, so
// it does no harm if one is lost, late or repeated.
//
// Nothing is lent under another algorithm, in SHADOW, or to a key that is exempt, blocked or banned.
//
// Errors: ErrOOM, ErrKey, ErrWrongType, ErrLevel, ErrLoansFull. After an error nothing has changed.
func (tx *Tx) Borrow(p *Policy, key []byte, q *Borrowing) (g Grant, err error) {
	if err := tx.checkKindSupported(limit.KindLoans); err != nil {
		return g, err
	}
	if p.Kind != limit.KindBucket {
		g.Limit, g.Lost = p.Admits(), q.Used+q.Back > 0
		return g, nil
	}
	if g, err = tx.borrow(p, key, q); err == ErrOOM && tx.reclaimExpired() {
		g, err = tx.borrow(p, key, q)
	}
	return g, err
}

func (tx *Tx) borrow(p *Policy, key []byte, q *Borrowing) (g Grant, err error) {
	lends := !p.Shadow && p.Horizon != policy.NoLoans
	if (q.AnyCaller || q.AnyUnblocked) && p.Usual != nil {
		n, _ := tx.ks.addressOverrideCounts(key)
		lends = lends && (!q.AnyCaller || n.all.Load() == 0)
		g.AddressBlocks = q.AnyUnblocked && n.blocks.Load() > 0
	}
	overruled := false // g.Decision is that of an override or a ban
	if p.Usual != nil {
		p, overruled = tx.resolveOverride(&g.Decision, p, key, 1, limit.Consume)
	}
	tx.b.find(tx, key, true)
	v := &tx.v
	var one request
	tx.initRequest(&one, p, 1, limit.Peek, nil)
	if v.Kind == limit.KindNumber || v.Kind == limit.KindData {
		return Grant{}, ErrWrongType
	}
	if !overruled && one.bans && v.Ban > 0 {
		g.Result, g.Reason, overruled = tx.resultForBannedKey(&one), ReasonBanned, true
	}
	tx.keepRateForLongDebt(&one)
	markerUntil := tx.resetMarkerExpiry(limit.KindBucket, one.Limit, one.Ceiling)
	leaving := beginConversion(tx, limit.KindBucket, &one.Limit)
	if v.Kind != limit.None && v.Kind.Algorithm() != limit.KindBucket {
		ban := v.Ban
		*v = v.As(limit.KindBucket, one.Limit, tx.now)
		v.Ban = ban
	}
	under := one.Limit
	if overruled && v.Kind != limit.None {
		under = v.Limit // as in Limit, which does not look at the bucket then
	}

	w := loans.OpenUnder(v, under, one.Ceiling, tx.now)
	more, known := w.Report(q.ID, q.LoanTotals)
	g.Lost, g.Allowed = !known, 0
	lends = lends && g.Reason != ReasonExempt && !w.Exhausted(q.Want, one.Admit) && w.HorizonMs(one.Admit, p.Horizon) > 0
	if known && lends && !overruled {
		g.Allowed = w.Lend(q.Want, one.Admit)
	}
	if lends {
		g.HorizonMs = w.HorizonMs(one.Admit, p.Horizon)
	}
	short := false
	if known {
		loan, err := w.Renew(cmp.Or(q.TTL, 3*g.HorizonMs*1_000_000))
		if err != nil {
			return Grant{}, err
		}
		g.Total, short = loan.Granted, lends && g.Allowed == 0 && q.Want > loan.Tokens()
	}
	if !overruled {
		granted := g.Allowed
		g.Result = w.Look(one.Admit)
		if short {
			g.Result, _ = w.Decide(&one.Request)
			g.Reason = one.reasonFor(&g.Result)
		}
		g.Allowed = granted
	}
	if known && w.Changed() {
		if err := tx.storeLoans(key, &w, under); err != nil {
			return Grant{}, err
		}
		if leaving != nil {
			leaving.saveCount(tx, key, nil)
		}
		if markerUntil > 0 {
			tx.putResetMarker(key, markerUntil)
		}
	}
	if !w.Remembers() {
		more = LoanTotals{} // a copy of the report would be counted again
	}
	tx.countLoanReport(p, key, &g, more)
	// An id that is new here may be an old one, after DEL or its expiry, whose refusals have been counted.
	if denied := min(more.Refused, maxReported); denied > 0 && p.Ban.After > 0 && !overruled && !w.Fresh() {
		tx.countTowardsBan(p, key, &g.Decision, denied)
	}
	if !p.Shadow {
		p.Finish(&g.Decision, 0, limit.Consume)
	}
	return g, nil
}

// maxReported bounds the requests that one report adds to the statistics, so that absurd totals cannot overflow them.
const maxReported = 1 << 24

// decideWithLoans is limit.Request.Decide, and the write, for the bucket with loans that was found.
func (tx *Tx) decideWithLoans(key []byte, q *limit.Request) (limit.Result, error) {
	w := loans.OpenUnder(&tx.v, q.Limit, q.Ceiling, tx.now)
	r, store := w.Decide(q)
	if !store {
		return r, nil
	}
	return r, tx.storeLoans(key, &w, q.Limit)
}

// refundWithLoans is Refund for the bucket with loans that was found.
func (tx *Tx) refundWithLoans(key []byte, units int64, of limit.Taken) (limit.Result, error) {
	w := loans.Open(&tx.v, tx.v.Limit, tx.now)
	r, store := w.Refund(units, of)
	if !store {
		return r, nil
	}
	return r, tx.storeLoans(key, &w, tx.v.Limit)
}

// storeLoans writes the key that was found, and keeps its ban. Without loans it is a plain bucket again, which is
// smaller and faster.
func (tx *Tx) storeLoans(key []byte, w *loans.View, p limit.Params) error {
	v := &tx.v
	if b, ok := w.Plain(); ok {
		*v = limit.Value{Kind: limit.KindBucket, Limit: p, Ban: v.Ban}
		v.SetBucket(b)
		return tx.storeCounter(key, v.Kind, p)
	}
	first, ban := v.Kind != limit.KindLoans, v.Ban
	if first {
		*v = limit.Value{Ban: ban}
		tx.b.discardFoundValue()
	}
	s := tx.scratch()
	s.change = w.AppendChange(s.change[:0])
	tx.change = limit.Change{Data: s.change}
	if err := tx.changeObject(key, limit.KindLoans, p); err != nil || !first || ban == 0 {
		return err
	}
	return tx.restoreBan(key, ban)
}

// Loans returns the loans of key that have tokens, at most count. The first to expire comes first.
func (tx *Tx) Loans(key []byte, count int) (all []Loan) {
	tx.b.find(tx, key, false)
	if tx.v.Kind != limit.KindLoans {
		return nil
	}
	w := loans.Open(&tx.v, tx.v.Limit, tx.now)
	for _, l := range w.Loans() {
		if l.Tokens() > 0 && len(all) < count {
			all = append(all, l)
		}
	}
	return all
}
