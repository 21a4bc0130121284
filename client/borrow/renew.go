package borrow

import (
	"crypto/rand"
	"math"
	random "math/rand/v2"
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

const (
	ms = int64(time.Millisecond)

	idleCheckInterval = int64(time.Second)      // how often the worker reconsiders a key without a loan
	probeInterval     = 10 * int64(time.Second) // how often to ask again if the server does not lend for a key
	maxPause          = int64(time.Second)      // longest pause before borrowing from an empty bucket again, unless the server names a longer wait
	retryAfter        = 100 * ms                // pause before retrying a command that got no reply

	// A key without a loan is removed from the table if it gets fewer than keepRequests requests within forgetIdle.
	// A lower request rate could not qualify for a loan.
	forgetIdle   = 3 * int64(time.Second)
	keepRequests = 9

	// probeID is the loan ID of a BORROW that asks for no tokens. Such a probe finds out whether the server lends
	// for the key, and whether the policy blocks any addresses. The server stores nothing for it.
	probeID = "-"
)

// schedule holds the fields of a loan that only the worker writes.
type schedule struct {
	warmAt    int64 // when the key last had an open loan, or enough requests to stay in the table
	seenThen  int64
	probeAt   int64
	size      int64 // the loan's latest target size
	renewAt   int64
	ttl       int64 // the TTL of the latest BORROW
	returning bool  // the next command is an early one that only returns tokens
}

// pendingBorrow is a BORROW command in flight.
type pendingBorrow struct {
	*loan
	want    int64
	spent   int64 // tokens that the command reports as spent (USED) or returned (BACK)
	ttl     int64
	closing bool
}

// planNextCommand returns the BORROW to send for the loan now, or nil args if none is needed. gone means that the
// key should be removed from the table.
func (l *loan) planNextCommand(now, rtt int64, closing bool) (o pendingBorrow, args []string, gone bool) {
	if seen := l.seen.Load(); l.isOpen() || seen-l.seenThen >= keepRequests {
		l.warmAt, l.seenThen = now, seen
	}
	o, l.armed = pendingBorrow{loan: l}, false
	if !l.returning || closing {
		lasts := l.horizon
		if lasts > 0 {
			lasts = max(lasts, 2*rtt) // with a distant server, a loan must last for this round trip and the next
		}
		l.updateEstimate(now, lasts, l.size)
		l.size = 0
		if !closing && l.isHot(lasts, l.isOpen()) {
			l.size = l.demandEstimator.targetLoanSize(lasts, l.limit)
		}
		o.want, o.closing = l.size, l.size == 0
		if l.stock > 2*l.size {
			l.markTokensReturned(l.stock - l.size)
		}
	}
	switch {
	case l.isOpen() && o.closing:
		l.denyReason = policy.ReasonOK
	case l.isOpen():
	case o.want > 0:
		l.id = rand.Text()[:16] // 80 random bits
		l.lending.Store(true)
	case closing || now-l.warmAt >= forgetIdle:
		return o, nil, true
	case (l.horizon == 0 || l.hasAddressBlocks.Load()) && now >= l.probeAt:
		return o, l.borrowArgs(probeID, 0), false
	default:
		l.becomeIdle(now)
		return o, nil, false
	}
	l.reported, l.reportedAt = l.used, now
	l.ttl = min(3*l.horizon+4*rtt+ms, engine.MaxLoanTTL) / ms * ms
	o.spent, o.ttl = l.used+l.back, l.ttl
	return o, l.reportArgs(o.want), false
}

// reportArgs returns a BORROW that reports the open loan's totals, and asks to hold want tokens.
func (l *loan) reportArgs(want int64) []string {
	args := append(l.borrowArgs(l.id, want), "TTL", strconv.FormatInt(l.ttl/ms, 10)+"ms")
	for _, total := range [...]struct {
		word       string
		n, without int64
	}{{"USED", l.used, 0}, {"BACK", l.back, 0}, {"ALLOWED", l.allowed, l.used}, {"REFUSED", l.denied, 0}, {"BANNED", l.banned, 0}} {
		if total.n != total.without {
			args = append(args, total.word, strconv.FormatInt(total.n, 10))
		}
	}
	return args
}

func (l *loan) borrowArgs(id string, want int64) []string {
	args := append(make([]string, 0, 16), "BORROW", l.key.Policy, l.key.Key, id, strconv.FormatInt(want, 10))
	if l.key.OnlyBlocks {
		args = append(args, "UNLESSBLOCKED", l.key.From)
	} else if l.key.From != "" {
		args = append(args, "FROM", l.key.From)
	}
	if l.key.Counter != "" {
		args = append(args, "COUNTER", l.key.Counter)
	}
	return args
}

func (l *loan) markTokensReturned(tokens int64) { l.stock, l.back = l.stock-tokens, l.back+tokens }

// becomeIdle resets the key to having no open loan, and schedules the next check of its demand.
func (l *loan) becomeIdle(now int64) {
	l.account, l.size, l.returning, l.armed = account{}, 0, false, l.horizon > 0
	l.lending.Store(false)
	l.due.Store(now + idleCheckInterval)
}

// borrowReply is a reply of BORROW.
type borrowReply struct {
	total, limit, free, waitMs, resetMs, horizonMs int64
	reason                                         string
	addressBlocks                                  bool
}

// maxMs caps the durations in a reply at 146 years, so that they fit in an int64 of ns.
const maxMs = math.MaxInt64 / 2 / ms

func parseBorrowReply(reply any) (g borrowReply, ok bool) {
	list, _ := reply.([]any)
	if len(list) < 7 {
		return g, false
	}
	for i, field := range [...]*int64{&g.total, &g.limit, &g.free, &g.waitMs, &g.resetMs, 6: &g.horizonMs} {
		if field == nil {
			g.reason, ok = list[i].(string)
		} else {
			*field, ok = list[i].(int64)
		}
		if !ok {
			return g, false
		}
	}
	g.addressBlocks = len(list) > 7 && list[7] == int64(1) // the server may omit this field for a loan without UNLESSBLOCKED
	return g, g.total >= 0 && g.total <= maxTotal && g.limit > 0 && g.limit <= maxTotal && g.horizonMs >= 0 && g.horizonMs*3 <= engine.MaxLoanTTL/ms
}

// applyReply updates the loan with the server's reply to the command. Requests have kept spending tokens since the
// command was sent.
func (o *pendingBorrow) applyReply(reply any, sent instant, now, rtt int64) {
	l := o.loan
	if reply == nil {
		l.handleMissingReply(o.closing, now)
		return
	}
	g, ok := parseBorrowReply(reply)
	l.horizon = 0
	if ok {
		l.updateLimitState(&g, now)
	}
	l.probeAt = now + probeInterval
	l.declined.Store(l.horizon == 0)
	switch had := l.stock + l.used + l.back; {
	case !ok || !l.isOpen(): // an error or a probe's reply; any open loan is left to expire on the server
		l.becomeIdle(now)
		if l.requests >= enoughToMeasure && l.armed {
			l.expediteRenewal(1, false)
		}
	case g.reason == "lost" || g.total < had: // a smaller total means that a delayed duplicate has reopened an expired loan ID
		l.account, l.returning = account{}, false
		l.due.Store(0)
	case o.closing && g.total == o.spent:
		l.becomeIdle(now)
	default:
		l.stock += g.total - had
		// Count the TTL from the time of sending, so that the loan expires here before it does on the server. The
		// 1% margin covers a server clock that runs faster.
		valid := o.ttl - o.ttl/100
		l.until, l.checkWall = instant{sent.mono + valid, sent.wall + valid}, 0
		l.scheduleNextRenewal(o, &g, g.total-had, sent.mono, now, rtt)
	}
}

// handleMissingReply handles a BORROW that got no decision. The borrowed tokens stay usable until the loan expires.
// Requests beyond them go to the server, where the failure mode applies if it is still down.
func (l *loan) handleMissingReply(closing bool, now int64) {
	if l.denyReason < policy.ReasonBanned {
		l.denyReason = policy.ReasonOK
	}
	if closing && now >= l.until.mono {
		l.becomeIdle(now)
		return
	}
	l.returning = false
	l.due.Store(now + retryAfter)
}

// updateLimitState stores the limit's state from a reply to BORROW.
func (l *loan) updateLimitState(g *borrowReply, now int64) {
	at := func(wait int64) int64 {
		if wait < 0 {
			return never
		}
		return now + min(wait, maxMs)*ms
	}
	l.limitState = limitState{limit: g.limit, free: g.free, horizon: g.horizonMs * ms, retryAt: at(g.waitMs), resetAt: at(g.resetMs)}
	l.hasAddressBlocks.Store(g.addressBlocks && parseDenyReason(g.reason) < policy.ReasonBanned) // a blocked or banned key needs no address check, as it is denied anyway
	l.perToken = min(max(g.resetMs, 0), maxMs) * ms / max(g.limit-min(g.free, g.limit), g.limit/10, 1)
}

// scheduleNextRenewal sets the next renewal time, the deny reason and the low-water mark after a reply, and gives
// back surplus tokens. got is the number of newly granted tokens.
func (l *loan) scheduleNextRenewal(o *pendingBorrow, g *borrowReply, got, sent, now, rtt int64) {
	reason, surplus := parseDenyReason(g.reason), int64(0)
	switch {
	case l.horizon == 0 || o.closing: // planNextCommand will close the loan
		l.markTokensReturned(l.stock)
		l.denyReason, l.returning = policy.ReasonOK, false
		l.due.Store(0)
		return
	case reason >= policy.ReasonBanned:
		l.denyReason, l.renewAt, surplus = reason, sent+l.horizon, l.stock
		if l.retryAt != never {
			l.renewAt = min(l.renewAt, max(l.retryAt, now+min(l.horizon, maxPause)/4))
		}
	case l.returning: // the command only returned tokens, so the reply does not show whether the bucket is empty
		if l.denyReason >= policy.ReasonBanned { // the ban or block has ended
			l.denyReason, l.renewAt = policy.ReasonOK, now
		}
	case g.free < 0 || got*4 < o.want-(g.total-got-o.spent):
		// The bucket is empty. Retry after a random pause, so that all borrowers get a turn.
		l.denyReason = max(reason, policy.ReasonQuota)
		pause := min(l.horizon, maxPause)
		l.renewAt = min(sent+l.horizon, max(l.retryAt, now+pause/4+random.Int64N(pause*3/4)))
		surplus = min(l.stock, -g.free) // return any deficit: g.free is negative after a lowered limit or a forced cost
		if l.stock < l.recentMaxCost {
			surplus = l.stock // return the remainder: if every borrower kept less than one request's cost, no request could pass
		}
	default:
		l.denyReason, l.renewAt = policy.ReasonOK, sent+l.horizon
	}
	if l.retryAt != never {
		l.retryAt = max(l.retryAt, l.renewAt)
	}
	l.low, l.armed = 0, l.denyReason == policy.ReasonOK
	if l.armed {
		held := g.total - o.spent
		l.low = max(1, min(max(held/8, l.refillThreshold(rtt)), held/2))
	}
	l.due.Store(l.renewAt)
	l.returning = surplus > 0
	if l.returning {
		l.markTokensReturned(surplus)
		l.due.Store(0)
	} else if l.stock < l.low {
		l.expediteRenewal(1, true)
	}
}

// parseDenyReason parses a reason with which a loan can deny requests. It returns ReasonOK for any other text.
func parseDenyReason(text string) policy.Reason {
	for r := policy.ReasonQuota; r <= policy.ReasonBlocked; r++ {
		if r.String() == text {
			return r
		}
	}
	return policy.ReasonOK
}
