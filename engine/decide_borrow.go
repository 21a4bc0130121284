package engine

import (
	"cmp"

	"github.com/stint-dev/stint/engine/internal/loans"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Bounds of loans.
const (
	MaxLoans   = loans.Max    // maximum number of loans per key
	MaxLoanID  = loans.MaxID  // maximum length of a loan ID in bytes; the minimum is 1
	MaxLoanTTL = loans.MaxTTL // maximum TTL of a loan, in ns
)

// ErrLoansFull: the key has MaxLoans loans already. Nothing was changed.
var ErrLoansFull = loans.ErrFull

type (
	// Loan tracks the tokens that one borrower has borrowed from a key.
	Loan = loans.Loan
	// LoanTotals are the cumulative counts that a borrower has reported under its loan ID.
	LoanTotals = loans.Totals
)

// Borrowing is a borrower's usage report together with its request for more tokens. Its counts must be within 0 …
// limit.MaxUnits.
type Borrowing struct {
	ID   []byte
	Want int64 // number of tokens that the borrower wants to hold
	LoanTotals
	TTL int64 // loan lifetime in ns, up to MaxLoanTTL; 0 means three times Grant.HorizonMs

	// AnyCaller means that the tokens will serve requests from several IP addresses. In that case nothing is lent
	// while the policy has an override for an address or a network, because borrowed tokens would bypass the
	// override.
	AnyCaller bool
	// AnyUnblocked means that the tokens will serve requests that set Policy.UnlessBlocked. It asks Borrow to fill
	// in Grant.AddressBlocks. Nothing is then lent to a key that is an address with an override, because the
	// override does not apply to all of those requests.
	AnyUnblocked bool
}

// Grant is the result of Borrow. Allowed is the number of tokens just lent. If the borrower wanted more tokens and
// got none, the Decision describes the denial of a request for one token. Grant is unrelated to Grants, which tops
// up quotas.
type Grant struct {
	Decision
	Total     int64 // total tokens lent under this loan ID
	Lost      bool  // the reported totals match none of the key's loans; Total is then 0
	HorizonMs int64 // time until the next report is due; 0 means that lending is unavailable, so use Limit

	// AddressBlocks says that the policy may have a blocked address or network. It is set only for AnyUnblocked.
	AddressBlocks bool
}

// Borrow applies a borrower's usage report, and lends the borrower tokens from a token bucket. Lent tokens count
// against the capacity in every decision on the key, and refill only after they are reported used or the loan has
// expired. Reports are cumulative, so a lost, late or repeated report is harmless.
//
// Nothing is lent under another algorithm, in SHADOW, or to a key that is exempt, blocked or banned.
//
// Errors: ErrOOM, ErrKey, ErrWrongType, ErrLoansFull. After an error nothing has changed.
func (tx *Tx) Borrow(p *Policy, key []byte, q *Borrowing) (g Grant, err error) {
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
		lends = lends && (!q.AnyUnblocked || !tx.limitDependsOnCaller(p, key))
		g.AddressBlocks = q.AnyUnblocked && n.blocks.Load() > 0
	}
	overruled := false // whether an override or a ban has already set g.Decision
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
	conversion := beginConversion(tx, limit.KindBucket, &one.Limit)
	if v.Kind != limit.None && v.Kind.Algorithm() != limit.KindBucket {
		ban := v.Ban
		*v = v.As(limit.KindBucket, one.Limit, tx.now)
		v.Ban = ban
	}
	under := one.Limit
	if overruled && v.Kind != limit.None {
		under = v.Limit // keep the stored limit, as Limit does when an override or a ban decides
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
		if conversion != nil {
			conversion.saveCount(tx, key, nil)
		}
		if markerUntil > 0 {
			tx.putResetMarker(key, markerUntil)
		}
	}
	if !w.Remembers() {
		more = LoanTotals{} // skip the statistics: without stored totals, a resent report would be counted twice
	}
	tx.countLoanReport(p, key, &g, more)
	// Do not count denials towards a ban if the loan ID looks new. The loan may have been deleted or have expired
	// after its denials were counted.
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

// decideWithLoans decides a request on the bucket in tx.v, which has loans, and stores the result.
func (tx *Tx) decideWithLoans(key []byte, q *limit.Request) (limit.Result, error) {
	w := loans.OpenUnder(&tx.v, q.Limit, q.Ceiling, tx.now)
	r, store := w.Decide(q)
	if !store {
		return r, nil
	}
	return r, tx.storeLoans(key, &w, q.Limit)
}

// refundWithLoans implements Refund for the bucket in tx.v, which has loans.
func (tx *Tx) refundWithLoans(key []byte, units int64, of limit.Taken) (limit.Result, error) {
	w := loans.Open(&tx.v, tx.v.Limit, tx.now)
	r, store := w.Refund(units, of)
	if !store {
		return r, nil
	}
	return r, tx.storeLoans(key, &w, tx.v.Limit)
}

// storeLoans writes w to the last key looked up, preserving any ban. If no loans remain, the key reverts to a plain
// bucket, which is smaller and faster.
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

// Loans returns up to count of the key's loans that still hold tokens, ordered by expiry.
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
