//go:build !race

package engine

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

const loanMs = int64(1e6)

var lentKey, plainKey = []byte("api:hot"), []byte("api:cold")

// lending is borrowers, a network that loses, delays and repeats messages, and a server, in virtual time.
type lending struct {
	t      *testing.T
	rng    *rand.Rand
	l      limit.BucketLimit
	p      *Policy
	ttl    int64
	now    int64
	events []lendingEvent // by time
	ids    int

	ks, control *Keyspace // nothing is ever borrowed from the second
	borrow      func(q Borrowing) Grant

	truth      limit.Bucket // charged at the instant of each use
	uses, over int

	// A model of the server, from its replies alone.
	used    limit.Bucket
	loans   map[string]*Loan
	expired int64
}

type lendingEvent struct {
	at int64
	do func()
}

func newLending(t *testing.T, seed uint64) *lending {
	s := &lending{t: t, rng: rand.New(rand.NewPCG(seed, 6)), now: 1e18, loans: map[string]*Loan{}}
	s.l = limit.BucketLimit{Capacity: 1 + s.rng.Int64N(300), Rate: limit.Rate{Count: 1 + s.rng.Int64N(2000), Period: 1e9 + 7*loanMs}}
	s.ttl = (20 + s.rng.Int64N(400)) * loanMs
	s.p = new(NewPolicy(policy.Policy{Kind: limit.KindBucket, Limit: s.l.Params(), Scale: 100, Horizon: 10 * loanMs}))
	s.ks, s.control = newKeyspace(t, Options{Shards: 1}), newKeyspace(t, Options{Shards: 1})
	s.borrow = s.checkedBorrow
	return s
}

func (s *lending) within(most int64, do func()) {
	e := lendingEvent{s.now + 1 + s.rng.Int64N(most), do}
	i, _ := slices.BinarySearchFunc(s.events, e, func(a, b lendingEvent) int { return cmp.Compare(a.at, b.at) })
	s.events = slices.Insert(s.events, i, e)
}

func (s *lending) use(cost int64) {
	_, r := s.l.Decide(s.truth, cost, limit.Peek, s.now)
	s.truth, _ = s.l.Decide(s.truth, cost, limit.Force, s.now)
	s.uses++
	s.over += int(1 - r.Allowed)
}

// expireLoans lets the loans of the model expire, in order.
func (s *lending) expireLoans() {
	for _, l := range slices.SortedFunc(maps.Values(s.loans), func(a, b *Loan) int { return cmp.Compare(a.Expiry, b.Expiry) }) {
		if l.Expiry <= s.now {
			s.used, _ = s.l.Decide(s.used, l.Tokens(), limit.Force, l.Expiry)
			s.expired += l.Tokens()
			delete(s.loans, l.ID)
		}
	}
}

// check holds the server against the model.
func (s *lending) check(tx *Tx) {
	s.t.Helper()
	lent := int64(0)
	for _, l := range s.loans {
		lent += l.Tokens()
	}
	i, _ := tx.Inspect(lentKey)
	if i.Used > s.l.Capacity {
		s.t.Fatalf("invariant 1: %d of %d are used or lent", i.Used, s.l.Capacity)
	}
	if used := s.l.Capacity - s.l.Look(s.used, s.now).Remaining; i.Lent != lent || i.Used != used+lent {
		s.t.Fatalf("invariant 6: %+v, want %d used and %d lent", i, used, lent)
	}
	for _, c := range tx.PolicyStats() {
		if c.Lent != c.Spent+c.Returned+s.expired+lent {
			s.t.Fatalf("invariant 6: %+v, of which %d have expired and %d are on loan", c, s.expired, lent)
		}
	}
}

func (s *lending) checkedBorrow(q Borrowing) Grant {
	tx := s.ks.Begin(s.now)
	defer tx.End()
	s.expireLoans()
	g, err := tx.Borrow(s.p, lentKey, &q)
	if err != nil {
		s.t.Fatal(err)
	}
	l := cmp.Or(s.loans[string(q.ID)], &Loan{ID: string(q.ID)})
	if lost := max(l.Used, q.Used)+max(l.Back, q.Back) > l.Granted; g.Lost != lost || (lost && g.Total != 0) {
		s.t.Fatalf("%+v for %+v: %+v", q, l, g)
	}
	if !g.Lost {
		s.used, _ = s.l.Decide(s.used, max(q.Used-l.Used, 0), limit.Force, s.now)
		l.Used, l.Back, l.Expiry = max(l.Used, q.Used), max(l.Back, q.Back), max(l.Expiry, s.now+q.TTL)
		if asked := max(q.Want-l.Tokens(), 0); g.Total < l.Granted || g.Total-l.Granted > asked || (g.Total-l.Granted < asked && g.Remaining > 0) {
			s.t.Fatalf("invariant 3: %+v for %+v: %+v", q, l, g)
		}
		l.Granted = g.Total
		if g.Total > 0 {
			s.loans[l.ID] = l
		}
	}
	s.check(tx)
	mark := tx.Mark(lentKey)
	if again, _ := tx.Borrow(s.p, lentKey, &q); again.Total != g.Total || tx.Mark(lentKey) != mark {
		s.t.Fatalf("invariant 3: %+v gets %+v, and then %+v", q, g, again)
	}
	return g
}

// borrower is one process. It follows the rules of BORROW in docs/reference/commands.md, and otherwise does as it likes.
type borrower struct {
	id              string
	total, deadline int64
	LoanTotals
}

func (s *lending) restart(b *borrower) {
	s.ids++
	*b = borrower{id: fmt.Sprint("b", s.ids)}
}

func (s *lending) act(b *borrower, end int64) {
	stock := func() int64 { return b.total - b.Used - b.Back }
	pause := 10 * loanMs
	switch n := s.rng.IntN(100); {
	case n < 60:
		// Loans lie idle while the bucket fills, and then all are spent at once: the worst case for the limit.
		for range s.rng.IntN(60) * int(s.now/(250*loanMs)%2) {
			if cost := 1 + s.rng.Int64N(5); cost <= stock() && s.now < b.deadline {
				b.Used += cost
				s.use(cost)
			}
		}
	case n < 62:
		s.restart(b) // it was killed
	case n < 64:
		pause = 2 * s.ttl
	case n < 68:
		b.Back += s.rng.Int64N(stock() + 1)
	default:
		s.ask(b)
	}
	if s.now < end {
		s.within(pause, func() { s.act(b, end) })
	}
}

func (s *lending) ask(b *borrower) {
	q, sent := Borrowing{ID: []byte(b.id), Want: s.rng.Int64N(s.l.Capacity + 10), LoanTotals: b.LoanTotals, TTL: s.ttl}, s.now
	last := b.total
	arrive := func() {
		g := s.borrow(q)
		if s.rng.IntN(10) == 0 {
			return
		}
		s.within(30*loanMs, func() {
			switch {
			case b.id != string(q.ID):
			case g.Lost || g.Total < last:
				s.restart(b)
			case g.Total >= b.total: // otherwise a later reply has overtaken it
				b.total, b.deadline = g.Total, sent+s.ttl
			}
		})
	}
	if s.rng.IntN(10) > 0 {
		s.within(30*loanMs, arrive)
	}
	if s.rng.IntN(8) == 0 {
		s.within(3*s.ttl, arrive)
	}
}

// plainly is a caller who does not borrow, on the key with loans and on one without.
func (s *lending) plainly(end int64) {
	cost, mode := 1+s.rng.Int64N(6), []limit.Mode{limit.Consume, limit.AtMost, limit.Peek}[s.rng.IntN(3)]
	tx, control := s.ks.Begin(s.now), s.control.Begin(s.now)
	defer tx.End()
	defer control.End()
	got, _ := tx.Limit(s.p, plainKey, cost, mode, nil)
	want, _ := control.Limit(s.p, plainKey, cost, mode, nil)
	if got != want || tx.Memory(plainKey) != control.Memory(plainKey) {
		s.t.Fatalf("invariant 5: %+v, want %+v", got, want)
	}
	s.expireLoans()
	d, err := tx.Limit(s.p, lentKey, cost, mode, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	if mode == limit.AtMost {
		cost = max(d.Allowed, 1)
	}
	if d.Allowed > 0 && mode != limit.Peek {
		s.use(cost)
		s.used, _ = s.l.Decide(s.used, cost, limit.Force, s.now)
		if len(s.loans) == 0 && tx.Memory(lentKey) != recordBytes+len(lentKey) {
			s.t.Fatalf("invariant 5: after its last loan the key takes %d bytes", tx.Memory(lentKey))
		}
	}
	s.check(tx)
	tx.End()
	if d.WaitMs > 0 {
		passes := func(afterMs int64) bool {
			d, _ := s.ks.NewOverlay().Begin(s.now+afterMs*loanMs).Limit(s.p, lentKey, cost, limit.Peek, nil)
			return d.Allowed > 0
		}
		if !passes(d.WaitMs) || passes(d.WaitMs-3) {
			s.t.Fatalf("a wait of %d ms is too short, or more than rounding too long", d.WaitMs)
		}
	}
	if s.now < end {
		s.within(40*loanMs, func() { s.plainly(end) })
	}
}

func (s *lending) run(withPlain bool) {
	end := s.now + 2000*loanMs
	for range 1 + s.rng.IntN(6) {
		b := new(borrower)
		s.restart(b)
		s.act(b, end)
	}
	if withPlain {
		s.plainly(end)
	}
	for len(s.events) > 0 {
		e := s.events[0]
		s.events, s.now = s.events[1:], max(s.now, e.at)
		e.do()
	}
}

// The seeded bug is a server that charges tokens when it lends them, so that they refill while the borrower has them.
func TestLoansThatRefillAreFound(t *testing.T) {
	found := 0
	for seed := range uint64(20) {
		s, totals := newLending(t, seed), map[string]int64{}
		s.borrow = func(q Borrowing) Grant {
			tx := s.ks.Begin(s.now)
			defer tx.End()
			d, _ := tx.Limit(s.p, lentKey, max(q.Want-(totals[string(q.ID)]-q.Used-q.Back), 0), limit.AtMost, nil)
			totals[string(q.ID)] += d.Allowed
			return Grant{Total: totals[string(q.ID)]}
		}
		s.run(false)
		found += min(s.over, 1)
	}
	if found < 8 {
		t.Errorf("the reference bucket overflowed with %d of 20 seeds", found)
	}
}
