package command

import (
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
)

// runLimitAll runs LIMITALL, and so decides CHECK too.
func runLimitAll(c *Ctx) {
	parsed, names := c.parseCheck(), c.names()
	var requestOf [MaxLimits]uint8
	if rejected := c.buildRequests(parsed, &requestOf); rejected >= 0 {
		return
	}
	all := names.all
	denied, err := c.by.LimitAll(all)
	var failed []failure
	if err != nil {
		denied, failed, err = c.decideRest(all, denied, err, func(i int, err error) policy.FailMode { return explicitMode(all[i].Policy, err) })
	}
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	names.rows = slices.Grow(names.rows[:0], len(parsed.Limits))[:len(parsed.Limits)]
	for i := range names.rows {
		row, r, failedBy := &names.rows[i], &all[requestOf[i]], policy.FailDefault
		if failed != nil {
			failedBy = failed[requestOf[i]].mode
		}
		row.Policy, row.Result, row.Reason = parsed.Limits[i].Policy, r.Result, c.reasonFor(r.Policy, r.Reason, failedBy)
		row.HasLease, row.Lease = hasLeaseField(r.Policy, r.ID), nil
		if row.HasLease && denied < 0 {
			row.Lease = grantedLease(r)
		}
	}
	for i := 0; denied >= 0 && parsed.UnlessBlocked != nil && i < len(names.rows); i++ {
		blameAddress(&names.rows[i], &parsed.Limits[i], &all[requestOf[i]].Decision)
	}
	if failed != nil {
		c.countUnrecorded(parsed, names.rows)
	}
	check.WriteLimitAllReply(&c.W, names.rows)
}

// buildRequests puts the requests of a LIMITALL into named.all. Limits with the same policy and key become one request,
// under the lowest of their tiers, and requestOf tells which request each limit belongs to. It returns −1, or replies an
// error and returns the index of the limit that has caused it.
func (c *Ctx) buildRequests(parsed *check.Check, requestOf *[MaxLimits]uint8) (rejected int) {
	names := c.names()
	names.all, names.inlines, names.room = names.all[:0], names.inlines[:0], names.room[:0]
	if parsed.Err != nil && parsed.Err.Limit < 0 {
		c.accept(parsed.Err, false)
		return 0
	}
	names.copies = names.copies[:0]
	for i := range parsed.Limits {
		l := &parsed.Limits[i]
		p, key := c.resolveLimit(parsed, i)
		if p == nil {
			return i
		}
		if policy.IsRule(l.Policy) {
			p = c.underDispute(p, key)
		}
		at := 0
		for at < len(names.all) && string(names.all[at].Key) != string(key) {
			at++
		}
		requestOf[i] = uint8(at)
		if at == len(names.all) {
			names.all = append(names.all, engine.Request{})
			r := &names.all[at]
			r.Policy, r.Key, r.ID, r.MaxWait = c.withFailureMode(p, i), key, l.ID, parsed.MaxWait.Nanos
			if c.Tx != nil { // the answer of a failure mode leaves no receipt
				r.TTL = parsed.TTL.Nanos
			}
		} else if string(names.all[at].ID) != string(l.ID) {
			c.W.Error(errDifferentIDs(l, p))
			return i
		} else if check.IsLower(&p.Policy, &names.all[at].Policy.Policy) {
			names.all[at].Policy = c.withFailureMode(p, i)
		}
		names.all[at].Cost += l.Cost
	}
	if !c.accept(parsed.Err, false) {
		return len(parsed.Limits)
	}
	return -1
}

// resolveLimit returns the policy and the stored key of limit i, or nil if the limit is invalid. It replies errors itself.
func (c *Ctx) resolveLimit(parsed *check.Check, i int) (_ *engine.Policy, key []byte) {
	l, names := &parsed.Limits[i], c.names()
	p, ok := c.policy(l.Policy, l.Key)
	if !ok {
		return nil, nil
	}
	if p == &names.inline && len(parsed.Limits) > 1 { // the next inline policy would overwrite it
		if names.inlines == nil {
			names.inlines = make([]engine.Policy, 0, MaxLimits) // they must not move
		}
		names.inlines = append(names.inlines, names.inline)
		p = &names.inlines[len(names.inlines)-1]
	}
	if parsed.UnlessBlocked != nil {
		p = c.withBlockable(p, parsed)
	}
	if validNamedKey(l.Policy, l.Key) {
		key = names.appendNamedKey(l.Policy, l.Key)
	} else {
		key = c.blockedAddress(p, l.Policy, limit.Consume)
	}
	switch leases := p.Kind == limit.KindLeases; {
	case key == nil:
		c.W.Error(ErrNamedKey(l.Policy, l.Key))
	case parsed.Err != nil && parsed.Err.Limit == i:
		c.accept(parsed.Err, leases)
	case leases && l.ID == nil:
		c.W.Error("ERR policy " + policy.Quote(l.Policy) + " limits concurrency: write ID and the id of a lease after its key and cost")
	default:
		return p, key
	}
	return nil, nil
}

func errDifferentIDs(l *check.Limit, p *engine.Policy) string {
	what := "request"
	if p.Kind == limit.KindLeases {
		what = "lease"
	}
	return "ERR policy " + policy.Quote(l.Policy) + " and key " + policy.Quote(l.Key) + " are given twice with different " + what + " ids: use one id for both"
}

// prefetchLimitAll loads the first key of each of the next LIMITALLs into the processor's cache, so that their cache
// misses overlap. Unlike announce it keeps no lock, because LimitAll takes its stripes in ascending order. It returns
// how many requests it has dealt with, at least one.
func (c *Ctx) prefetchLimitAll(commands []*Command, requests []store.Request) int {
	first := &requests[0]
	if uint(first.Cmd) >= uint(len(commands)) || commands[first.Cmd].check != check.CmdLimitAll {
		return 1
	}
	var keys [engine.MaxAhead][]byte
	names, n := c.names(), 0
	c.Tx.End() // see announceNamed
	names.room, names.n = names.room[:0], 0
	for ; n < min(len(requests), len(keys)); n++ {
		r := &requests[n]
		if r.Cmd != first.Cmd || r.DB != first.DB || !validNamedKey(r.Args[1], r.Args[2]) {
			break
		}
		keys[n] = names.appendNamedKey(r.Args[1], r.Args[2])
	}
	if n < 2 {
		return 1
	}
	c.Tx.Select(first.DB)
	n = c.Tx.Ahead(keys[:n])
	c.Tx.End()
	return n
}
