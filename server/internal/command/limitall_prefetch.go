package command

import (
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
)

// checkGroup holds consecutive LIMITALL commands of a batch. They are parsed before their turn, so that the cache
// misses of all their counters and receipts overlap.
type checkGroup struct {
	first    int // index in the batch of checks[0]
	checks   []groupedCheck
	upcoming []engine.Upcoming // the limits of all checks
	keys     []byte            // backing storage for their stored keys

	parsed *[maxGroupedChecks]check.Check // for the requests that came without a check.Call; allocated on first use
}

const maxGroupedChecks = engine.MaxUpcoming

// groupedCheck is a LIMITALL that is ready to run.
type groupedCheck struct {
	*check.Check
	call     *check.Call       // nil if the rows must be encoded
	upcoming []engine.Upcoming // one for each limit, with a nil Key if that is invalid; nil outside a batch
}

// currentLimitAll returns the running LIMITALL. The result is valid until the next command.
func (c *Ctx) currentLimitAll() groupedCheck {
	if c.requests == nil {
		return groupedCheck{Check: c.parseCheck()}
	}
	g := &c.scratch().group
	if c.requestIndex >= g.first+len(g.checks) {
		g.fill(c.requests[c.requestIndex:])
		g.first = c.requestIndex
		c.Tx.End() // Prefetch would skip a stripe that this transaction has locked
		c.Tx.Prefetch(g.upcoming)
	}
	return g.checks[c.requestIndex-g.first]
}

// fill replaces the group with the leading LIMITALL commands of requests. The first request must be one.
func (g *checkGroup) fill(requests []store.Request) {
	g.reset()
	limits := 0
	for i := range requests[:min(len(requests), maxGroupedChecks)] {
		r := &requests[i]
		if r.Cmd != requests[0].Cmd || limits >= engine.MaxUpcoming {
			break
		}
		var next groupedCheck
		if call, ok := r.Parsed.(*check.Call); ok {
			next = groupedCheck{Check: &call.Check, call: call}
		} else {
			next.Check = g.parse(i, r.Args)
		}
		g.checks = append(g.checks, next)
		limits += len(next.Limits)
	}
	g.upcoming = slices.Grow(g.upcoming, limits)[:limits]
	unused := g.upcoming
	for i := range g.checks {
		next := &g.checks[i]
		next.upcoming, unused = unused[:len(next.Limits)], unused[len(next.Limits):]
		g.locateLimits(next, requests[i].DB)
	}
}

// parse parses the args of the group's i-th check.
func (g *checkGroup) parse(i int, args [][]byte) *check.Check {
	if g.parsed == nil {
		g.parsed = new([maxGroupedChecks]check.Check)
	}
	g.parsed[i].Parse(check.CmdLimitAll, args)
	return &g.parsed[i]
}

// locateLimits fills c.upcoming, which must be zeroed.
func (g *checkGroup) locateLimits(c *groupedCheck, db uint8) {
	for i := range c.Limits {
		l, u := &c.Limits[i], &c.upcoming[i]
		if !isValidPolicyKey(l.Policy, l.Key) {
			continue
		}
		begin := len(g.keys) // earlier keys stay valid even if append reallocates
		g.keys = engine.NamedKey(g.keys, l.Policy, l.Key)
		u.Key, u.DB = slices.Clip(g.keys[begin:]), db
		if c.Err == nil {
			u.ID = c.IDOf(l)
		}
	}
}

// reset empties the group and drops its references to the batch.
func (g *checkGroup) reset() {
	for i := range g.checks {
		if g.checks[i].call == nil {
			g.parsed[i].Reset()
		}
	}
	clear(g.checks)
	clear(g.upcoming)
	g.first, g.checks, g.upcoming, g.keys = 0, g.checks[:0], g.upcoming[:0], g.keys[:0]
	if cap(g.keys) > maxKeptKeyBytes {
		g.keys = nil
	}
}
