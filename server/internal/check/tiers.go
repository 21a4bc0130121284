package check

import (
	"bytes"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// PolicyName returns a policy argument without its "@tier" suffix.
func PolicyName(arg []byte) []byte {
	name, _, _ := policy.CutTier(arg)
	return name
}

// TitleOf returns the name that callers see for a rule's limit. This is normally ruleName. If the rule is named
// after its policy argument, the "@tier" suffix is removed.
func TitleOf(ruleName string, arg []byte) string {
	if ruleName != string(arg) {
		return ruleName
	}
	return ruleName[:len(PolicyName(arg))]
}

// SamePolicy reports whether two policy arguments name the same policy, ignoring tiers. All tiers of a policy share
// a key's counter.
func SamePolicy(a, b []byte) bool { return bytes.Equal(PolicyName(a), PolicyName(b)) }

// FindPolicy uses find to look up the policy named in arg, and applies the tier in arg, if any.
func FindPolicy(arg []byte, find func(name []byte) *engine.Policy) *engine.Policy {
	name, tier, hasTier := policy.CutTier(arg)
	p := find(name)
	if p != nil && hasTier {
		p, _ = p.InTier(tier)
	}
	return p
}

// IsLower reports whether a has a lower limit than b, for two policies that share a counter. A hard limit is lower
// than a soft one. Between buckets of the same kind and capacity, the slower rate is lower.
func IsLower(a, b *policy.Policy) bool {
	if a.Cap != b.Cap {
		return a.Cap < b.Cap
	}
	if limit.UnitsOf(a.Limit) != limit.UnitsOf(b.Limit) || a.Kind != b.Kind || a.Kind > limit.KindLeak {
		return limit.UnitsOf(a.Limit) < limit.UnitsOf(b.Limit)
	}
	return limit.BucketLimitOf(b.Limit).Faster(limit.BucketLimitOf(a.Limit))
}

// EachTier calls f with each policy argument that names a tier. command is the lower-case command
// name, and args must satisfy its arity.
func EachTier(command string, args [][]byte, f func(arg []byte)) {
	switch cmd := CommandNamed(command); {
	case cmd == CmdLimit, command == "borrow", command == "usage":
		if hasTier(args[1]) {
			f(args[1])
		}
	case cmd != NoCommand && slices.ContainsFunc(args[1:], hasTier): // the arg that looks like policy@tier may be a key, so parse to be sure
		c := Parse(cmd, args)
		defer c.Free()
		for i := range c.Limits {
			if word := c.Limits[i].Policy; hasTier(word) {
				f(word)
			}
		}
	}
}

func hasTier(arg []byte) bool {
	_, _, found := policy.CutTier(arg)
	return found
}

const (
	// sampleInterval is the minimum time between two samples of an unknown tier.
	sampleInterval = time.Second
	// problemTTL is how long an unknown tier is reported as a problem after it last occurred.
	problemTTL = 5 * time.Minute
)

// UnknownTiers records the tiers that checks name but their policy lacks. Callers can send arbitrary names, so it
// keeps only a count and one recent sample. The zero value is ready to use, and safe for concurrent use.
type UnknownTiers struct {
	count atomic.Int64
	last  atomic.Pointer[UnknownTier]
}

// UnknownTier is one sampled use of a tier. Policy and Tier are truncated by Clip.
type UnknownTier struct {
	Policy, Tier string
	At           time.Time
}

// Report counts and samples an unknown tier. The node that decides the check calls it.
func (u *UnknownTiers) Report(name, tier []byte) {
	u.count.Add(1)
	u.Sample(name, tier)
}

// Sample samples an unknown tier without counting it. Nodes that do not decide the check use it instead of Report.
func (u *UnknownTiers) Sample(name, tier []byte) {
	if last := u.last.Load(); last == nil || time.Since(last.At) >= sampleInterval {
		u.last.Store(&UnknownTier{Clip(name), Clip(tier), time.Now()})
	}
}

// Count returns the number of reports. u may be nil.
func (u *UnknownTiers) Count() int64 {
	if u == nil {
		return 0
	}
	return u.count.Load()
}

// Recent returns the last sample, or nil if the sample has expired or the tier now exists in state. u may be nil.
func (u *UnknownTiers) Recent(state *engine.Keyspace) *UnknownTier {
	if u == nil {
		return nil
	}
	last := u.last.Load()
	if last == nil || time.Since(last.At) > problemTTL {
		return nil
	}
	tx := state.Begin(0)
	defer tx.End()
	if p := tx.Policy([]byte(last.Policy)); p != nil {
		if _, known := p.InTier([]byte(last.Tier)); known {
			return nil
		}
	}
	return last
}

// Describe formats the result of Recent as one line, or returns "" if there is no sample.
func (u *UnknownTiers) Describe(state *engine.Keyspace) string {
	t := u.Recent(state)
	if t == nil {
		return ""
	}
	return "policy " + policy.Quote([]byte(t.Policy)) + " has no tier " + policy.Quote([]byte(t.Tier))
}
