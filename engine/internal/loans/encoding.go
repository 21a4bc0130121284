package loans

import (
	"fmt"
	"math"

	"github.com/stint-dev/stint/engine/internal/fields"
	"github.com/stint-dev/stint/engine/limit"
)

// The encodings, introduced in format level 7. Numbers are unsigned varints.
//
//	bucket  FullAt, Rem, number of loans, loans sorted by expiry and ID
//	change  time, FullAt, Rem, optional loan
//	loan    ID length, ID, Granted, Used, Back, Allowed, Refused, Banned, Expiry, Capacity

// change is an update to a Bucket. Applying it removes the expired loans, and then stores the new bucket state and
// at most one loan. It holds final values, so replicas need not recompute them.
type change struct {
	now  int64
	used limit.Bucket // new bucket state, already charged for the expired loans
	id   []byte       // the loan's ID; empty if the change has no loan
	loan Loan         // the loan to store; its ID is in id
}

func appendLoan[T string | []byte](dst []byte, id T, l *Loan) []byte {
	dst = fields.AppendText(dst, id)
	return fields.Append(dst, l.Granted, l.Used, l.Back, l.Allowed, l.Refused, l.Banned, l.Expiry, l.Capacity)
}

func (c *change) appendEncoded(dst []byte) []byte {
	dst = fields.Append(dst, c.now, c.used.FullAt, c.used.Rem)
	if len(c.id) > 0 {
		dst = appendLoan(dst, c.id, &c.loan)
	}
	return dst
}

// Append implements limit.Object.
func (b *Bucket) Append(dst []byte) []byte {
	dst = fields.Append(dst, b.used.FullAt, b.used.Rem, int64(len(b.loans)))
	for i := range b.loans {
		dst = appendLoan(dst, b.loans[i].ID, &b.loans[i])
	}
	return dst
}

// reader decodes the parts of a bucket with loans.
type reader struct{ fields.Reader }

func (r *reader) readBucket() limit.Bucket {
	return limit.Bucket{FullAt: r.Number(math.MaxInt64), Rem: r.Number(limit.MaxUnits)}
}

func (r *reader) readLoan() (id []byte, l Loan) {
	id = r.Text(MaxID)
	if len(id) == 0 {
		r.Bad = true
		return nil, l
	}
	l.Granted = r.Number(limit.MaxUnits)
	l.Used = r.Number(l.Granted)
	l.Back = r.Number(l.Granted - l.Used)
	l.Allowed, l.Refused, l.Banned = r.Number(limit.MaxUnits), r.Number(limit.MaxUnits), r.Number(limit.MaxUnits)
	l.Expiry, l.Capacity = r.Number(limit.MaxTime+MaxTTL), r.Number(limit.MaxUnits)
	return id, l
}

// decodeChange decodes a change. ok is false if data is empty or corrupt.
func decodeChange(data []byte) (c change, ok bool) {
	r := reader{fields.Reader{Rest: data}}
	c.now, c.used = r.Number(limit.MaxTime), r.readBucket()
	if len(r.Rest) > 0 {
		c.id, c.loan = r.readLoan()
		r.Bad = r.Bad || c.loan.Expiry <= c.now
	}
	if r.Bad || len(r.Rest) > 0 {
		return change{}, false
	}
	return c, true
}

var errLoans = fmt.Errorf("%w: invalid loans in a token bucket", limit.ErrDamaged)

// Decode implements limit.Object. It allocates at most 8 bytes per byte of input.
func (b *Bucket) Decode(data []byte) (rest []byte, err error) {
	const shortestLoan = 10
	r := reader{fields.Reader{Rest: data}}
	b.used = r.readBucket()
	n := int(r.Number(min(Max, int64(len(r.Rest)/shortestLoan))))
	b.reallocLoans(n)
	for i := range n {
		id, l := r.readLoan()
		l.ID = string(id)
		if r.Bad || (i > 0 && compareByExpiry(b.loans[i-1], l) >= 0) || l.Tokens() > limit.MaxUnits-b.lent {
			return nil, errLoans
		}
		b.insertLoan(l)
	}
	if r.Bad {
		return nil, errLoans
	}
	b.updateCommonCapacity()
	return r.Rest, nil
}

// Valid implements limit.Object. Decode and CanChange have checked each loan.
func (b *Bucket) Valid(p limit.Params) error {
	plain := limit.Value{Kind: limit.KindBucket, Limit: p}
	plain.SetBucket(b.used)
	ids := make(map[string]bool, len(b.loans))
	for i := range b.loans {
		ids[b.loans[i].ID] = true
	}
	if len(ids) < len(b.loans) {
		return fmt.Errorf("%w: duplicate loan ID", errLoans)
	}
	return plain.Valid()
}

// CanChange implements limit.Object.
func (b *Bucket) CanChange(c *limit.Change) error {
	ch, ok := decodeChange(c.Data)
	if !ok && len(c.Data) > 0 {
		return fmt.Errorf("%w: a change is truncated, or a number is out of range", errLoans)
	}
	if len(ch.id) == 0 {
		return nil
	}
	n, lent := 1, ch.loan.Tokens()
	for i := b.countExpiredLoans(ch.now); i < len(b.loans); i++ {
		if l := &b.loans[i]; l.ID != string(ch.id) {
			n, lent = n+1, lent+l.Tokens()
		}
	}
	if n > Max || lent > limit.MaxUnits {
		return fmt.Errorf("%w: the change would result in %d loans with %d tokens in total, which exceeds the maximum", errLoans, n, lent)
	}
	return nil
}
