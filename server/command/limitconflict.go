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

// The inline limit of a rule comes with each request, so callers with different files, as during a rollout, ask for
// different limits on one counter. Converting it each time would let it refill at the pace of the shorter window and
// be spent at the size of the larger limit. An edit looks the same at first, and must apply at once. So the first
// change converts the counter. If it then changes to a longer window, the counter is disputed, and the longer limit
// decides for all callers for as long as one of them sends it.

// Bounds of disputes.
const (
	firstHold    = int64(time.Minute)    // ns that a limit holds after it was last sent
	conflictTTL  = int64(24 * time.Hour) // ns that a counter is remembered after its callers last disagreed
	maxConflicts = 1 << 16               // counters, of about 100 bytes each
)

// limitConflicts remembers the counters whose algorithm or window has changed lately. It is not replicated: a new leader
// converts a disputed counter at most twice more, and conversions keep its usage. The zero value is ready to use.
type limitConflicts struct {
	lastExpiry atomic.Int64 // when the last one is forgotten, unix ns; until a change there is no need to lock

	mu       sync.Mutex
	counters map[uint64]limitConflict
	warned   int64 // unix ns
}

// limitConflict is what is remembered of a counter.
type limitConflict struct {
	kind   limit.Kind // with limit, what the counter was last decided under
	limit  limit.Params
	hold   int64 // ns; it doubles each time up to the window, so that a rare caller cannot lose its counter again and again
	until  int64 // the limit holds against shorter ones until then, unix ns; 0: it gives way
	expiry int64 // unix ns
}

// conflictID identifies a counter. An edit of the leader's own file changes the rule's record, and so ends disputes.
type conflictID struct {
	key   uint64
	db    uint8
	kind  limit.Kind
	limit limit.Params
}

var conflictSeed = maphash.MakeSeed()

// resolveLimitConflict returns the policy to decide under for a request of p on the counter of a rule.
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
			log.Warn("callers disagree about the limit of a rule, so the one with the longer window holds: give all of them the same file", attrs...)
		})
	}
	agreed := policy.ForRule(own, p)
	agreed.From, agreed.UnlessBlocked = p.From, p.UnlessBlocked
	return &agreed
}

// windowLength is policy.Policy.Window for the limit that a counter remembers.
func windowLength(kind limit.Kind, stored limit.Params) int64 {
	if kind == limit.KindCalendar {
		window := limit.CalendarLimitOf(stored)
		return window.End - window.Start
	}
	return (&policy.Policy{Kind: kind, Limit: stored}).Window(0)
}

// resolveConflict notes a request of p on a counter. changes says that the counter has another algorithm or window. If another
// limit holds, settle puts it into p. warn is true at most once a minute.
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

// evictIfFull makes room for one more counter, at the cost of a random one.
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
