package command

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// A limit conflict arises when callers send different limits for one counter. This happens if their rules files
// differ, as during a rollout, because each request carries its rule's inline limit. If the counter were converted
// to each request's limit, it would refill at the pace of the shorter window but allow the size of the larger
// limit.
//
// A deliberate edit looks the same at first and must apply immediately, so the first change does convert the
// counter. A further change to a longer window is treated as a conflict. The limit with the longer window then
// applies to all callers for as long as any caller keeps sending it.

// Bounds on the tracking of limit conflicts.
const (
	firstHold    = int64(time.Minute)    // initial time for which the winning limit applies after it was last sent, ns
	conflictTTL  = int64(24 * time.Hour) // how long a counter is tracked after its callers last disagreed, ns
	maxConflicts = 1 << 16               // maximum number of tracked counters, about 100 bytes each
)

// limitConflicts tracks the counters whose algorithm or window has changed recently. It is not replicated: a new
// leader converts a conflicted counter at most twice more, and conversions preserve usage. The zero value is ready
// to use.
type limitConflicts struct {
	lastExpiry atomic.Int64 // when the last entry expires, unix ns; after that, requests with an unchanged limit skip the lock

	mu       sync.Mutex
	counters map[uint64]limitConflict
	warned   int64 // time of the last warning, unix ns
}

// limitConflict is the conflict state of one counter.
type limitConflict struct {
	kind  limit.Kind // kind and limit describe the limit that applied to the counter's last decision
	limit limit.Params

	// hold is how long this limit takes precedence after a caller last sent it, in ns. It doubles with each
	// conflict, so that the limit of an infrequent caller is not replaced again and again. The doubling stops at
	// the window's length or at conflictTTL.
	hold   int64
	until  int64 // the limit wins over shorter windows until this time, unix ns; 0: any limit replaces it
	expiry int64 // when this entry expires, unix ns
}

// conflictID identifies a counter. It includes the limit in the rule's stored record, so editing the rule in the
// leader's file ends the rule's conflicts.
type conflictID struct {
	key   uint64
	db    uint8
	kind  limit.Kind
	limit limit.Params
}

var conflictSeed = maphash.MakeSeed()

// resolveLimitConflict returns the policy to use for a request on a rule's counter: p, unless a conflicting limit
// with a longer window takes precedence.
func (c *Ctx) resolveLimitConflict(p *engine.Policy, counter []byte) *engine.Policy {
	if c.Tx == nil || c.conflicts == nil {
		return p
	}
	kind, stored := c.Tx.StoredLimit(counter)
	now := c.Tx.Now()
	changes := kind != limit.None && (kind != p.Kind || windowLength(kind, stored) != p.Window(now))
	if (!changes && c.conflicts.lastExpiry.Load() <= now) || (changes && c.Tx.AbandonProbe()) {
		return p
	}
	name, _, _ := bytes.Cut(counter, []byte(":"))
	id := conflictID{key: maphash.Bytes(conflictSeed, counter), db: c.DB}
	if record := c.Tx.Policy(name); record != nil {
		id.kind, id.limit = record.Kind, record.Limit
	}
	own := p.Policy
	held, warn := c.conflicts.resolveConflict(maphash.Comparable(conflictSeed, id), &own, changes, now)
	if !held {
		return p
	}
	if log := c.Log; warn && log != nil {
		attrs := []any{"rule", string(name), "holds", own.Words(), "ignored", p.Words()}
		c.Tx.After(func() {
			log.Warn("callers disagree about the limit of a rule, so the limit with the longer window applies: give all callers the same rules file", attrs...)
		})
	}
	agreed := policy.ForRule(own, p)
	agreed.From, agreed.UnlessBlocked = p.From, p.UnlessBlocked
	return &agreed
}

// windowLength is like policy.Policy.Window, for the limit stored in a counter.
func windowLength(kind limit.Kind, stored limit.Params) int64 {
	if kind == limit.KindCalendar {
		window := limit.CalendarLimitOf(stored)
		return window.End - window.Start
	}
	return (&policy.Policy{Kind: kind, Limit: stored}).Window(0)
}

// resolveConflict records a request with limit p on counter id. The changes argument is true if the counter's
// stored algorithm or window differs from p. If another limit takes precedence, resolveConflict overwrites p with
// that limit and returns held == true. The warn result asks the caller to log the conflict, at most once a minute.
func (all *limitConflicts) resolveConflict(id uint64, p *policy.Policy, changes bool, now int64) (held, warn bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	d := all.counters[id]
	last := policy.Policy{Kind: d.kind, Limit: d.limit}
	order := cmp.Or(cmp.Compare(p.Window(now), last.Window(now)), cmp.Compare(p.Kind, d.kind))
	switch {
	case d.expiry <= now && !changes:
		return false, false
	case d.expiry <= now:
		all.evictIfFull(now)
		d, order = limitConflict{}, -1
	case order > 0:
		d.hold = max(firstHold, min(2*d.hold, p.Window(now), conflictTTL))
		d.until = now + d.hold
	case order == 0 && d.until > 0:
		d.until = now + d.hold
	case order < 0 && now < d.until:
		p.Kind, p.Limit, held = d.kind, d.limit, true
	default:
		d.until = 0
	}
	d.kind, d.limit = p.Kind, p.Limit
	if order != 0 {
		d.expiry = now + conflictTTL
		all.lastExpiry.Store(max(all.lastExpiry.Load(), d.expiry))
	}
	all.counters[id] = d
	warn = held && now-all.warned >= int64(time.Minute)
	if warn {
		all.warned = now
	}
	return held, warn
}

// evictIfFull evicts a random entry if the table is full. If all entries have expired, it starts a new table.
func (all *limitConflicts) evictIfFull(now int64) {
	if all.lastExpiry.Load() <= now {
		all.counters = map[uint64]limitConflict{}
	}
	if len(all.counters) >= maxConflicts {
		for id := range all.counters {
			delete(all.counters, id)
			break
		}
	}
}
