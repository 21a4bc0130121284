package direct

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/introspect"
)

// This file is the fast path for the two usual calls on a single node. Writing and parsing a command and its reply
// would take twice as long as the decision. It has no rules of its own: for anything unusual, errors included, it
// changes nothing and returns false, and the client sends the command.

// Throttle decides as THROTTLE key capacity rate cost. now needs a monotonic reading.
func (s *Caller) Throttle(now time.Time, key string, capacity int64, rate string, cost int64) (r limit.Result, ok bool) {
	c := s.beginFastPath(now, key, cost)
	if c == nil {
		return r, false
	}
	defer s.endFastPath(c)
	if rate != c.rate || capacity != c.bucket.Capacity {
		l := limit.BucketLimit{Capacity: capacity}
		l.Rate, ok = limit.ParseRate([]byte(rate))
		if !ok || l.Check() != nil {
			return r, false
		}
		c.rate, c.bucket = rate, l
	}
	if capacity < max(cost, 1) {
		return r, false
	}
	c.key = append(c.key[:0], key...)
	r, err := c.tx.Throttle(c.key, c.bucket, cost, limit.Consume)
	return r, err == nil && s.recordDecision(c, &c.throttles, now)
}

// Limit decides as LIMIT name key cost.
func (s *Caller) Limit(now time.Time, name, key string, cost int64) (d policy.Decision, ok bool) {
	c := s.beginFastPath(now, key, cost)
	if c == nil {
		return d, false
	}
	defer s.endFastPath(c)
	if len(name)+1+len(key) > engine.MaxKey {
		return d, false
	}
	c.key = append(c.key[:0], name...)
	p := c.resolvePolicy(name, c.key)
	if p == nil || p.Kind == limit.KindLeases {
		return d, false
	}
	c.key = engine.NamedKey(c.key[:0], c.key, []byte(key))
	d, err := c.tx.Limit(p, c.key, cost, limit.Consume, nil)
	return d, err == nil && s.recordDecision(c, &c.limits, now)
}

// resolvePolicy returns a named or inline policy, or nil. word is name as bytes.
func (c *callScratch) resolvePolicy(name string, nameBytes []byte) *engine.Policy {
	switch {
	case name == "" || policy.IsRule(nameBytes):
		return nil
	case name == c.inlineSpec:
		return &c.inline
	case !policy.IsInline(nameBytes):
		if p := c.tx.Policy(nameBytes); p != nil {
			return p
		}
		return c.findPolicyTier(nameBytes)
	}
	var p policy.Policy
	if policy.ParseInline(nameBytes, &p) != nil {
		return nil
	}
	c.inlineSpec, c.inline = name, engine.NewPolicy(p)
	return &c.inline
}

// findPolicyTier returns the policy under the tier that a word names, or nil. The command reports an unknown tier.
func (c *callScratch) findPolicyTier(nameBytes []byte) *engine.Policy {
	name, tier, _ := policy.CutTier(nameBytes)
	if p := c.tx.Policy(name); p != nil {
		if p, known := p.InTier(tier); known {
			return p
		}
	}
	return nil
}

func (s *Caller) beginFastPath(now time.Time, key string, cost int64) *callScratch {
	if s.local == nil || key == "" || len(key) > engine.MaxKey || cost < 0 || cost > limit.MaxUnits || !s.Enter() {
		return nil
	}
	c := s.scratchPool.Get().(*callScratch)
	s.local.BeginAt(&c.tx, now)
	return c
}

func (s *Caller) endFastPath(c *callScratch) {
	c.tx.End()
	s.Leave()
	if v := recover(); v != nil {
		s.logPanic(v)
		return
	}
	s.scratchPool.Put(c)
}

// latencySampler feeds the statistics of one command. Every call is counted, but a second reading of the clock would cost a
// tenth of it, so durations are sampled.
type latencySampler struct {
	request [1]store.Request
	calls   uint
	took    time.Duration // the last sample
}

const (
	sampleEvery    = 16
	outlierLatency = 10 * time.Microsecond // a longer sample stands for no other call
)

func newLatencySampler(info *introspect.Server, name string) latencySampler {
	args := [][]byte{[]byte(name)}
	return latencySampler{request: [1]store.Request{{Args: args, Cmd: info.Commands.Called(args).Index()}}}
}

// recordDecision records a decision, and reports whether it may be acknowledged.
func (s *Caller) recordDecision(c *callScratch, m *latencySampler, begun time.Time) bool {
	c.tx.End() // others need not wait for this
	if m.calls%sampleEvery == 0 || m.took > outlierLatency {
		m.took = time.Since(begun)
	}
	m.calls++
	s.info.AddCommands(1)
	s.info.Observe(&hostConn, m.request[:], 0, int64(m.took))
	return !s.local.sealed.Load()
}
