// Package borrow decides hot keys in the caller's process, from tokens that a stint server lends with BORROW. The
// tokens count against the limit before they are used, so all borrowers together never exceed it.
//
// Applications should not import it unless they have their own transport to the server: set client.Options.Borrow
// instead.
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
// string, a Refusal, or nil if the server made no decision. The commands may be sent twice.
type Send func(ctx context.Context, commands [][]string) (replies []any)

// Refusal is an error reply that is no outage, such as that of a server without BORROW.
type Refusal string

// Key names a limit in the words of BORROW.
type Key struct {
	Policy, Key string
	Counter     string // the key of a rule with this inline limit; usually empty

	// From is the caller's address, or empty. All addresses share one loan, unless the policy has overrides of
	// addresses or networks.
	From string

	// OnlyBlocks says that From is the address of UNLESSBLOCKED. Then all addresses always share one loan, but while the
	// policy has a blocked address, each needs a clearance: see Borrower.Clear.
	OnlyBlocks bool
}

// Request asks for tokens, and has the answer. Its Remaining and ResetMs are estimates: they lack what others have
// used since the last report.
type Request struct {
	Key
	Cost int64
	policy.Decision
	At time.Time // of the decision
}

// Stats describes a Borrower.
type Stats struct {
	Allowed, Refused int64 // its decisions
	Commands         int64 // that it has sent
	Keys, Tokens     int64 // loans that it holds now, and what is left of them
}

// Borrower finds the hot keys among those that it is asked for, and keeps a loan for each. It takes about 0.4 MiB, and
// 0.6 KiB and the key for each of up to 10,000 hot keys. Any number of goroutines may use it.
type Borrower struct {
	send  Send
	epoch time.Time
	table loanTable

	clearances clearances

	wake     chan struct{}
	stop     chan struct{}
	closing  sync.Once
	worker   sync.WaitGroup
	rtt      int64 // of recent trips, ns; the worker's
	commands atomic.Int64

	mu      sync.Mutex // before that of any loan
	loans   []*loan    // all of the table
	serial  uint64     // of the newest
	retired Stats      // the decisions of loans that are gone
	closed  bool
}

// New starts a Borrower, which Close ends.
func New(send Send) *Borrower {
	b := &Borrower{send: send, epoch: time.Now(), wake: make(chan struct{}, 1), stop: make(chan struct{})}
	b.table.init()
	b.worker.Go(b.runWorker)
	return b
}

// instant is a time on two clocks, ns. A loan must be valid on both, because the wall clock can step back, and the
// monotonic one stops while the machine is suspended.
type instant struct{ mono, wall int64 }

// now reads the monotonic clock alone, at half the cost of time.Now.
func (b *Borrower) now() int64 { return int64(time.Since(b.epoch)) }

// Take decides a request from a loan. After false nothing was taken, and the caller asks the server. It never waits for
// the server, allocates only when a key becomes hot, and keeps no string of r.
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

// Refund gives back r.Cost tokens of a request that was allowed at r.At, and sets its Decision to the state of the key. It
// returns false if the server already knows of them: then it is for REFUND, which could not give back more than is used.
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

// maxLimits is that of LIMITALL.
const maxLimits = 64

// loanRequest is what the requests of TakeAll need from one loan.
type loanRequest struct {
	*loan
	Request
}

// TakeAll is Take for several requests: all are charged, or none. It decides only if each has a loan. If one refuses,
// the others have the answers that they would have had, with nothing taken.
func (b *Borrower) TakeAll(all []Request) bool {
	if len(all) == 0 || len(all) > maxLimits {
		return false
	}
	now := b.now()
	var few [4]loanRequest
	var of [maxLimits]*loan
	shares, hashes, whole := few[:0], uint64(0), true
	for i := range all {
		l, _, hash := b.table.find(&all[i].Key)
		of[i], hashes, whole = l, hashes+hash, whole && l != nil
		if all[i].Cost < 1 || all[i].Cost > maxTotal || (l != nil && b.needsAddressCheck(l, &all[i].Key, now)) {
			return false
		}
		if j := slices.IndexFunc(shares, func(s loanRequest) bool { return s.loan == l }); j >= 0 {
			shares[j].Cost += all[i].Cost
		} else {
			shares = append(shares, loanRequest{l, Request{Cost: all[i].Cost}})
		}
	}
	if !whole {
		// It is the combination that must be hot: a loan for a global limit is of no use beside a cold key.
		if b.table.countAndCheckHot(hashes, now) {
			for i := range all {
				if l, from, hash := b.table.find(&all[i].Key); l == nil {
					b.trackKey(all[i].Key, from, hash, now)
				}
			}
		}
		return false
	}
	decided, urgent := decideAtomically(shares, now)
	if urgent {
		b.wakeWorker()
	}
	for i := 0; decided && i < len(all); i++ {
		all[i].At = b.epoch.Add(time.Duration(now))
		all[i].Decision = shares[slices.IndexFunc(shares, func(s loanRequest) bool { return s.loan == of[i] })].Decision
	}
	return decided
}

// decideAtomically decides on different loans at one instant.
func decideAtomically(requests []loanRequest, now int64) (decided, urgent bool) {
	slices.SortFunc(requests, func(a, b loanRequest) int { return cmp.Compare(a.serial, b.serial) })
	var coldest *loanRequest // of those that are not open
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
		// The others could not use more tokens before the coldest key has its own.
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

// trackKey begins to watch a key, if there is room and nobody is in the way. Otherwise later requests try again.
func (b *Borrower) trackKey(key Key, from string, hash uint64, now int64) {
	key.From = from
	if !b.mu.TryLock() {
		return
	}
	defer b.mu.Unlock()
	if b.closed || len(b.loans) == maxKeys {
		return
	}
	if place := b.table.findFreeSlot(&key, hash); place != nil {
		b.serial++
		l := newLoan(&key, hash, b.serial, now)
		place.Store(l)
		b.loans = append(b.loans, l)
		b.wakeWorker()
	}
}

// wakeWorker wakes the worker.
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

// Close reports what was used and returns the rest, within two seconds. Afterwards Take decides nothing. Close may be
// called again.
func (b *Borrower) Close() {
	b.closing.Do(func() { close(b.stop) })
	b.worker.Wait()
}
