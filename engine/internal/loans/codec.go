package loans

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/stint-dev/stint/engine/limit"
)

// Format level 7 has these encodings, in unsigned varints:
//
//	bucket  FullAt, Rem, the number of loans, and the loans by expiry and id
//	change  its time, FullAt, Rem, and perhaps a loan
//	loan    the length of the id, the id, Granted, Used, Back, Allowed, Refused, Banned, Expiry, Capacity

// change removes the loans that have expired at now, and then stores the rest. It has results only, so that replicas
// need no arithmetic.
type change struct {
	now  int64
	used limit.Bucket // with the tokens of the expired loans
	id   []byte       // empty: there is no loan
	loan Loan         // without its ID
}

func appendNumbers(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

func appendLoan[T string | []byte](dst []byte, id T, l *Loan) []byte {
	dst = append(appendNumbers(dst, int64(len(id))), id...)
	return appendNumbers(dst, l.Granted, l.Used, l.Back, l.Allowed, l.Refused, l.Banned, l.Expiry, l.Capacity)
}

func (c *change) append(dst []byte) []byte {
	dst = appendNumbers(dst, c.now, c.used.FullAt, c.used.Rem)
	if len(c.id) > 0 {
		dst = appendLoan(dst, c.id, &c.loan)
	}
	return dst
}

// Append is that of limit.Object.
func (b *Bucket) Append(dst []byte) []byte {
	dst = appendNumbers(dst, b.used.FullAt, b.used.Rem, int64(len(b.loans)))
	for i := range b.loans {
		dst = appendLoan(dst, b.loans[i].ID, &b.loans[i])
	}
	return dst
}

// reader reads numbers off b. bad says that one was missing or out of range.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) upTo(most int64) int64 {
	x, n := binary.Uvarint(r.b)
	if n <= 0 || x > uint64(most) {
		r.b, r.bad = nil, true
		return 0
	}
	r.b = r.b[n:]
	return int64(x)
}

func (r *reader) bucket() limit.Bucket {
	return limit.Bucket{FullAt: r.upTo(math.MaxInt64), Rem: r.upTo(limit.MaxUnits)}
}

func (r *reader) loan() (id []byte, l Loan) {
	n := r.upTo(MaxID)
	if n == 0 || n > int64(len(r.b)) {
		r.bad = true
		return nil, l
	}
	id, r.b = r.b[:n], r.b[n:]
	l.Granted = r.upTo(limit.MaxUnits)
	l.Used = r.upTo(l.Granted)
	l.Back = r.upTo(l.Granted - l.Used)
	l.Allowed, l.Refused, l.Banned = r.upTo(limit.MaxUnits), r.upTo(limit.MaxUnits), r.upTo(limit.MaxUnits)
	l.Expiry, l.Capacity = r.upTo(limit.MaxTime+MaxTTL), r.upTo(limit.MaxUnits)
	return id, l
}

// decodeChange returns false for no change, and for a damaged one.
func decodeChange(data []byte) (c change, ok bool) {
	r := reader{b: data}
	c.now, c.used = r.upTo(limit.MaxTime), r.bucket()
	if len(r.b) > 0 {
		c.id, c.loan = r.loan()
		r.bad = r.bad || c.loan.Expiry <= c.now
	}
	if r.bad || len(r.b) > 0 {
		return change{}, false
	}
	return c, true
}

var errLoans = fmt.Errorf("%w: the loans of a bucket", limit.ErrDamaged)

// Decode is that of limit.Object. It allocates at most 8 bytes for each that it is given.
func (b *Bucket) Decode(data []byte) (rest []byte, err error) {
	const shortestLoan = 10
	r := reader{b: data}
	b.used = r.bucket()
	n := int(r.upTo(min(Max, int64(len(r.b)/shortestLoan))))
	b.resize(n)
	for i := range n {
		id, l := r.loan()
		l.ID = string(id)
		if r.bad || (i > 0 && compare(b.loans[i-1], l) >= 0) || l.Tokens() > limit.MaxUnits-b.lent {
			return nil, errLoans
		}
		b.add(l)
	}
	if r.bad {
		return nil, errLoans
	}
	b.summarize()
	return r.b, nil
}

// Valid is that of limit.Object. Decode and CanChange have checked each loan.
func (b *Bucket) Valid(p limit.Params) error {
	plain := limit.Value{Kind: limit.KindBucket, Limit: p}
	plain.SetBucket(b.used)
	ids := make(map[string]bool, len(b.loans))
	for i := range b.loans {
		ids[b.loans[i].ID] = true
	}
	if len(ids) < len(b.loans) {
		return fmt.Errorf("%w: two have one id", errLoans)
	}
	return plain.Valid()
}

// CanChange is that of limit.Object.
func (b *Bucket) CanChange(c *limit.Change) error {
	ch, ok := decodeChange(c.Data)
	if !ok && len(c.Data) > 0 {
		return fmt.Errorf("%w: a change is truncated, or a number is out of range", errLoans)
	}
	if len(ch.id) == 0 {
		return nil
	}
	n, lent := 1, ch.loan.Tokens()
	for i := b.expired(ch.now); i < len(b.loans); i++ {
		if l := &b.loans[i]; l.ID != string(ch.id) {
			n, lent = n+1, lent+l.Tokens()
		}
	}
	if n > Max || lent > limit.MaxUnits {
		return fmt.Errorf("%w: a change to %d loans of %d tokens", errLoans, n, lent)
	}
	return nil
}
