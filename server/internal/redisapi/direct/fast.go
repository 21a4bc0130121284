package direct

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// This file is the fast path for THROTTLE and LIMIT on a single node. Encoding and parsing a command and its reply
// would take twice as long as the decision itself. In any unusual case, including errors, the fast path changes
// nothing and returns false, and the client falls back to sending the command.

// Throttle is the fast path for "THROTTLE key capacity rate cost [PEEK]". The mode m is Consume or Peek.
// now must have a monotonic clock reading.
func (s *Caller) Throttle(now time.Time, key string, capacity int64, rate string, cost int64, m limit.Mode) (r limit.Result, ok bool) {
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
	r, err := c.tx.Throttle(c.key, c.bucket, cost, m)
	return r, err == nil && s.recordDecision(c, &c.throttles, now)
}

// Limit is the fast path for "LIMIT name key cost [PEEK]".
func (s *Caller) Limit(now time.Time, name, key string, cost int64, m limit.Mode) (d policy.Decision, ok bool) {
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
	d, err := c.tx.Limit(p, c.key, cost, m, nil)
	return d, err == nil && s.recordDecision(c, &c.limits, now)
}

// resolvePolicy returns the stored or inline policy for name, or nil. nameBytes must equal name.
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

// findPolicyTier resolves a "policy@tier" name, or returns nil. An unknown tier is left for the slow path to
// report.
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

// latencySampler feeds the statistics of one command. Every call is counted, but durations are sampled, because a
// second clock read would add about 10% to a call.
type latencySampler struct {
	request [1]store.Request
	calls   uint
	took    time.Duration // the last sample
}

const (
	sampleEvery    = 16
	outlierLatency = 10 * time.Microsecond // after a sample above this latency, the next call is timed too
)

func newLatencySampler(info *introspect.Server, name string) latencySampler {
	args := [][]byte{[]byte(name)}
	return latencySampler{request: [1]store.Request{{Args: args, Cmd: info.Commands.Called(args).Index()}}}
}

// recordDecision updates the command statistics, and waits for the disk if the decision is billed. It returns false
// after Seal, when the decision must not be acknowledged.
func (s *Caller) recordDecision(c *callScratch, m *latencySampler, begun time.Time) bool {
	c.tx.End() // release the locks before updating the statistics
	if m.calls%sampleEvery == 0 || m.took > outlierLatency {
		m.took = time.Since(begun)
	}
	m.calls++
	s.info.AddCommands(1)
	s.info.Observe(&hostConn, m.request[:], 0, int64(m.took))
	if c.tx.NeedsSync() && s.info.Barrier != nil {
		s.info.Barrier.WaitBilled()
	}
	return !s.local.sealed.Load()
}
