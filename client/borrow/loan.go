package borrow

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// maxTotal is the largest number of BORROW.
const maxTotal = limit.MaxUnits

// loan is what a Borrower knows of a hot key. This file has what requests do with it; renew.go has the worker's part.
// Times are ns on the Borrower's monotonic clock.
type loan struct {
	key    Key
	hash   uint64
	serial uint64 // the order of locking

	due              atomic.Int64 // when the worker is to look at it
	lending          atomic.Bool  // a loan is open or about to be, so requests need not count in seen
	seen             atomic.Int64 // requests while it was not
	declined         atomic.Bool  // the server lends nothing for it
	hasAddressBlocks atomic.Bool  // an address needs a clearance to use it

	mu sync.Mutex
	account
	terms
	demandEstimator
	decided [2]int64 // for Stats: refused, allowed
	armed   bool     // a request may call the worker early
	low     int64    // the stock below which it does
	schedule
}

// account is the totals of one id. The server's loan is never smaller than the stock.
type account struct {
	id              string // empty: there is no loan
	stock           int64  // the total that was granted, less used and back
	used, back      int64
	allowed, denied int64
	banned          int64
	reported        int64 // used, in the last command
	reportedAt      int64
	until           instant // the stock and the refusal are void from then on
	checkWall       int64   // when to read the wall clock again

	// denyReason is the reason for requests that the stock cannot serve, until the next reply. With ReasonOK, they go to
	// the server.
	denyReason policy.Reason
}

// terms is what the server said last.
type terms struct {
	limit, free int64
	horizon     int64 // 0: not known, or it lends nothing
	retryAt     int64 // when a refused request for one token may pass; never: it will not
	resetAt     int64 // likewise
	perToken    int64 // about how long one takes to refill
}

const never = -1

func newLoan(k *Key, hash, serial uint64, now int64) *loan {
	key := Key{strings.Clone(k.Policy), strings.Clone(k.Key), strings.Clone(k.Counter), strings.Clone(k.From), k.OnlyBlocks}
	return &loan{key: key, hash: hash, serial: serial, demandEstimator: demandEstimator{since: now}, schedule: schedule{warmAt: now}}
}

func (l *loan) isOpen() bool { return l.id != "" }

// acceptsCost reports whether a cost is for a loan. A large one would leave much of the capacity idle in loans.
func (l *loan) acceptsCost(cost int64) bool { return cost == 1 || (cost > 0 && cost <= l.limit/10) }

// recordDemand notes a request for the size of the next loan.
func (l *loan) recordDemand(cost int64) {
	if l.acceptsCost(cost) {
		l.demandEstimator.recordRequest(cost)
	}
}

// wallCheckInterval is a time in which no machine is suspended and resumed, on its monotonic clock: stopping and restarting the
// tasks and devices alone takes milliseconds.
const wallCheckInterval = int64(50 * time.Microsecond)

// isValid is checked at each use, because a process that was paused must not spend what the server has written off
// meanwhile.
func (l *loan) isValid(now int64) bool {
	if now >= l.until.mono {
		return false
	}
	if now >= l.checkWall {
		if time.Now().UnixNano() >= l.until.wall {
			return false
		}
		l.checkWall = now + wallCheckInterval
	}
	return true
}

// decideWithoutCharging answers r without charging it, or returns false.
func (l *loan) decideWithoutCharging(r *Request, now int64) bool {
	if !l.isValid(now) || !l.acceptsCost(r.Cost) {
		return false
	}
	r.Result = limit.Result{Limit: l.limit, Remaining: l.stock, ResetMs: msUntil(l.resetAt, now)}
	if r.Cost <= l.stock {
		r.Allowed, r.Reason = 1, policy.ReasonOK
		r.Remaining += max(l.free, 0)
		return true
	}
	r.Reason, r.WaitMs = l.denyReason, msUntil(l.retryAt, now)
	if r.WaitMs > 0 && r.Reason < policy.ReasonBanned {
		r.WaitMs += (r.Cost - l.stock - 1) * l.perToken / 1_000_000
	}
	return l.denyReason != policy.ReasonOK
}

// msUntil rounds up, to at least 1.
func msUntil(at, now int64) int64 {
	if at == never {
		return -1
	}
	return max(at-now-1, 0)/1_000_000 + 1
}

// charge makes the answer to r count.
func (l *loan) charge(r *Request) {
	switch {
	case r.Allowed > 0:
		l.stock, l.used, l.allowed = l.stock-r.Cost, l.used+r.Cost, l.allowed+1
		r.Remaining -= r.Cost
	case r.Reason >= policy.ReasonBanned:
		l.banned++
	default:
		l.denied++
	}
}

// refund gives back tokens that were taken at, if the server has not been told that they are used.
func (l *loan) refund(tokens, at int64) bool {
	if at <= l.reportedAt || tokens < 1 || tokens > l.used-l.reported {
		return false
	}
	l.used, l.back = l.used-tokens, l.back+tokens
	return true
}

func (l *loan) countDecision(allowed bool) {
	if allowed {
		l.decided[1]++
	} else {
		l.decided[0]++
	}
}

// enoughToMeasure is how many requests for a key without a loan make the worker look early.
const enoughToMeasure = 16

// expediteRenewal reports whether the worker must be called after a request.
func (l *loan) expediteRenewal(cost int64, decided bool) bool {
	switch {
	case !l.armed, decided && l.stock >= l.low:
		return false
	case !l.isOpen() && l.requests < enoughToMeasure, !decided && (cost <= l.stock || !l.acceptsCost(cost)):
		return false
	}
	l.armed, l.early = false, true
	l.due.Store(0)
	return true
}

func (l *loan) addToStats(s *Stats) {
	s.Refused += l.decided[0]
	s.Allowed += l.decided[1]
	s.Tokens += l.stock
	if l.isOpen() {
		s.Keys++
	}
}
