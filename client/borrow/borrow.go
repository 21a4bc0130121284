package borrow

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Send runs commands as one pipeline in database 0, within the deadline of ctx. Each reply is a []any of int64 and
// string, a Refusal, or nil if the server made no decision. The commands are idempotent, so an implementation may
// resend them.
type Send func(ctx context.Context, commands [][]string) (replies []any)

// Refusal is an error reply that does not indicate an outage. For example, the user may lack the permission for
// BORROW.
type Refusal string

// Key identifies a limit by the arguments of BORROW.
type Key struct {
	Policy, Key string
	Counter     string // the counter key of a rule, if Policy is that rule's inline limit; usually empty

	// From is the caller's address, or empty. All addresses share one loan, unless the policy has overrides of
	// addresses or networks.
	From string

	// OnlyBlocks means that the From address is checked only for blocks (UNLESSBLOCKED), so all addresses always
	// share one loan. While the policy has any blocked address, an address can use the loan only after the server
	// has confirmed that it is not blocked: see Borrower.Clear.
	OnlyBlocks bool
}

// Request holds a request for tokens, and the decision that the Borrower fills in. Remaining and ResetMs are
// estimates, because they omit the tokens that other borrowers have used since the last BORROW.
type Request struct {
	Key
	Cost int64
	policy.Decision
	At time.Time // when the decision was made
}

// Stats describes a Borrower.
type Stats struct {
	Allowed, Refused int64 // requests allowed and denied from loans
	Commands         int64 // BORROW commands sent
	Keys, Tokens     int64 // open loans, and the unused tokens in them
}

// Borrower detects hot keys among the requests that it sees, and keeps a loan for each. It uses about 0.4 MiB, plus
// 0.6 KiB and the key's length for each of up to 10,000 hot keys. It is safe for concurrent use.
type Borrower struct {
	send  Send
	epoch time.Time
	table loanTable

	unblocked unblockedAddressCache

	wake     chan struct{}
	stop     chan struct{}
	closing  sync.Once
	worker   sync.WaitGroup
	rtt      int64 // recent round-trip time in ns; used only by the worker goroutine
	commands atomic.Int64

	mu      sync.Mutex // must be locked before any loan.mu
	loans   []*loan    // every loan in table
	serial  uint64     // serial number of the newest loan
	retired Stats      // decision counts of removed loans
	closed  bool
}

// New starts a Borrower. Call Close to stop it.
func New(send Send) *Borrower {
	b := &Borrower{send: send, epoch: time.Now(), wake: make(chan struct{}, 1), stop: make(chan struct{})}
	b.table.init()
	b.worker.Go(b.runWorker)
	return b
}

// instant is a reading of the monotonic clock and the wall clock, in ns. A loan must be valid on both, because the
// wall clock can step back, and the monotonic one stops while the machine is suspended.
type instant struct{ mono, wall int64 }

// now reads the monotonic clock alone, at half the cost of time.Now.
func (b *Borrower) now() int64 { return int64(time.Since(b.epoch)) }

// Take decides a request from a loan. If it returns false, nothing was charged, and the caller must send the
// request to the server. Take never waits for the server, allocates only when a key becomes hot, and does not
// retain the strings in r.
func (b *Borrower) Take(r *Request) bool {
	now := b.now()
	l, from, hash := b.table.find(&r.Key)
	if l == nil {
		if b.table.countAndCheckHot(hash, now) {
			b.trackKey(r.Key, from, hash, now)
		}
		return false
	}
	if b.needsAddressCheck(l, &r.Key, now) {
		return false
	}
	l.mu.Lock()
	l.recordDemand(r.Cost)
	decided := l.decideWithoutCharging(r, now)
	if decided {
		l.charge(r)
		l.countDecision(r.Allowed > 0)
	}
	urgent := l.expediteRenewal(r.Cost, decided)
	l.mu.Unlock()
	if urgent {
		b.wakeWorker()
	}
	r.At = b.epoch.Add(time.Duration(now))
	return decided
}

// Refund gives back r.Cost tokens of a request that was allowed at r.At, and sets r.Decision to the key's state. It
// returns false if the tokens were already reported to the server as used, and the caller must then send REFUND.
// Unreported tokens are refunded here because REFUND cannot give back more than the server knows to be used.
func (b *Borrower) Refund(r *Request) bool {
	l, _, _ := b.table.find(&r.Key)
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.refund(r.Cost, int64(r.At.Sub(b.epoch))) {
		return false
	}
	r.Allowed, r.Limit, r.Remaining, r.ResetMs = 1, l.limit, max(l.free, 0)+l.stock, msUntil(l.resetAt, b.now())
	return true
}

// maxLimits is the maximum number of requests in TakeAll, the same as in LIMITALL.
const maxLimits = 64

// loanRequest is the sum of the requests in one TakeAll call that use the same loan.
type loanRequest struct {
	*loan
	Request
}

// TakeAll is like Take for several requests: all are charged, or none. It decides only if every request has a loan.
// If one request is denied, the others still get their own limit's decision, but are not charged.
func (b *Borrower) TakeAll(all []Request) bool {
	if len(all) == 0 || len(all) > maxLimits {
		return false
	}
	now := b.now()
	var few [4]loanRequest
	var of [maxLimits]*loan
	perLoan, hashes, allTracked := few[:0], uint64(0), true
	for i := range all {
		l, _, hash := b.table.find(&all[i].Key)
		of[i], hashes, allTracked = l, hashes+hash, allTracked && l != nil
		if all[i].Cost < 1 || all[i].Cost > maxTotal || (l != nil && b.needsAddressCheck(l, &all[i].Key, now)) {
			return false
		}
		if j := slices.IndexFunc(perLoan, func(s loanRequest) bool { return s.loan == l }); j >= 0 {
			perLoan[j].Cost += all[i].Cost
		} else {
			perLoan = append(perLoan, loanRequest{l, Request{Cost: all[i].Cost}})
		}
	}
	if !allTracked {
		// Track whether the combination of keys is hot. A loan for a hot global limit is useless if a cold key
		// sends the request to the server anyway.
		if b.table.countAndCheckHot(hashes, now) {
			for i := range all {
				if l, from, hash := b.table.find(&all[i].Key); l == nil {
					b.trackKey(all[i].Key, from, hash, now)
				}
			}
		}
		return false
	}
	decided, urgent := decideAtomically(perLoan, now)
	if urgent {
		b.wakeWorker()
	}
	for i := 0; decided && i < len(all); i++ {
		all[i].At = b.epoch.Add(time.Duration(now))
		all[i].Decision = perLoan[slices.IndexFunc(perLoan, func(s loanRequest) bool { return s.loan == of[i] })].Decision
	}
	return decided
}

// decideAtomically locks the requests' loans, which must be distinct, and charges all or none. urgent means that
// the caller must wake the worker.
func decideAtomically(requests []loanRequest, now int64) (decided, urgent bool) {
	slices.SortFunc(requests, func(a, b loanRequest) int { return cmp.Compare(a.serial, b.serial) })
	// coldest is the key that is furthest from getting a loan, or nil if all keys have loans. It is a key that the
	// server has declined, or else the least requested key without a loan.
	var coldest *loanRequest
	for i := range requests {
		s := &requests[i]
		s.mu.Lock()
		if !s.isOpen() && (coldest == nil || s.declined.Load() || (!coldest.declined.Load() && s.seen.Load() < coldest.seen.Load())) {
			coldest = s
		}
	}
	decided, allowed := true, true
	for i := range requests {
		s := &requests[i]
		decided = s.decideWithoutCharging(&s.Request, now) && decided
		allowed = allowed && s.Allowed > 0
	}
	if decided {
		requests[0].countDecision(allowed)
	}
	for i := range requests {
		s := &requests[i]
		// If any key lacks a loan, record demand only for the coldest key. The call goes to the server until that
		// key has a loan, so more tokens in the other loans would go unused.
		if coldest == nil || coldest == s {
			switch {
			case !decided:
				s.recordDemand(s.Cost)
			case allowed || s.Allowed == 0:
				s.recordDemand(s.Cost)
				s.charge(&s.Request)
			default:
				s.recordDeniedByOtherLimit(s.Cost)
			}
			urgent = s.expediteRenewal(s.Cost, decided) || urgent
		}
		s.mu.Unlock()
	}
	return decided, urgent
}

// trackKey starts measuring the demand for a hot key. It does nothing if the table is full or b.mu is contended,
// and later requests try again.
func (b *Borrower) trackKey(key Key, from string, hash uint64, now int64) {
	key.From = from
	if !b.mu.TryLock() {
		return
	}
	defer b.mu.Unlock()
	if b.closed || len(b.loans) == maxKeys {
		return
	}
	if slot := b.table.findFreeSlot(&key, hash); slot != nil {
		b.serial++
		l := newLoan(&key, hash, b.serial, now)
		slot.Store(l)
		b.loans = append(b.loans, l)
		b.wakeWorker()
	}
}

func (b *Borrower) wakeWorker() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// Stats returns the counts so far.
func (b *Borrower) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.retired
	s.Commands = b.commands.Load()
	for _, l := range b.loans {
		l.mu.Lock()
		l.addToStats(&s)
		l.mu.Unlock()
	}
	return s
}

// Close reports the used tokens to the server and returns the unused ones, within two seconds. Afterwards Take
// always returns false. Close may be called again.
func (b *Borrower) Close() {
	b.closing.Do(func() { close(b.stop) })
	b.worker.Wait()
}
