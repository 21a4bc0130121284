package check

import (
	"bytes"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/limitview"
)

// PolicyName returns the word with which a check names a policy, without its tier.
func PolicyName(arg []byte) []byte {
	name, _, _ := policy.CutTier(arg)
	return name
}

// TitleOf returns what callers are told of a rule's limit. A rule that is named after its policy leaves out the tier.
func TitleOf(ruleName string, arg []byte) string {
	if ruleName != string(arg) {
		return ruleName
	}
	return ruleName[:len(PolicyName(arg))]
}

// SamePolicy reports whether two words name one policy, under whichever tiers. One key then has one counter.
func SamePolicy(a, b []byte) bool { return bytes.Equal(PolicyName(a), PolicyName(b)) }

// FindPolicy returns what find does for the policy that a word names, under the word's tier if it has one.
func FindPolicy(arg []byte, find func(name []byte) *engine.Policy) *engine.Policy {
	name, tier, hasTier := policy.CutTier(arg)
	p := find(name)
	if p != nil && hasTier {
		p, _ = p.InTier(tier)
	}
	return p
}

// IsLower reports whether a has the lower limit of two that share a counter. Of equal buckets, that is the slower one.
func IsLower(a, b *policy.Policy) bool {
	if limitview.Units(a.Limit) != limitview.Units(b.Limit) || a.Kind != b.Kind || a.Kind > limit.KindLeak {
		return limitview.Units(a.Limit) < limitview.Units(b.Limit)
	}
	return limit.BucketLimitOf(b.Limit).Faster(limit.BucketLimitOf(a.Limit))
}

// EachTier calls f with the place of each word of a command that names a tier. command is its name in lower case, and args
// suit its arity.
func EachTier(command string, args [][]byte, f func(at int)) {
	switch cmd := CommandNamed(command); {
	case cmd == CmdLimit, command == "borrow", command == "usage":
		if hasTier(args[1]) {
			f(1)
		}
	case cmd != NoCommand && slices.ContainsFunc(args[1:], hasTier): // which may also be a key
		c := Parse(cmd, args)
		defer c.Free()
		at := 0
		for i := range c.Limits {
			if word := c.Limits[i].Policy; hasTier(word) {
				at += slices.IndexFunc(args[at:], func(arg []byte) bool { return len(arg) == len(word) && &arg[0] == &word[0] })
				f(at)
				at += 2 // past the key, which may share the word's memory
			}
		}
	}
}

func hasTier(arg []byte) bool {
	_, _, found := policy.CutTier(arg)
	return found
}

const (
	// sampleInterval is the least time between two copies of an unknown tier's name.
	sampleInterval = time.Second
	// problemTTL is for how long an unknown tier or a dropped cost is a problem after the last check that had it.
	problemTTL = 5 * time.Minute
)

// UnknownTiers records the checks that name a tier which their policy lacks, and other tiers that have no effect. Callers
// may make names up, so it keeps only a count and one recent sample of each kind. The zero value is ready, and safe for
// concurrent use.
type UnknownTiers struct {
	// Early has those that checks name during an upgrade, when no policy can have tiers. They are no problem of the
	// node, because the upgrade waits for nodes without problems.
	Early TierSample
	// InKey has those that a command names as part of a counter's key, so that it misses the counter.
	InKey TierSample

	count atomic.Int64
	last  TierSample
}

// UnknownTier is a sample. Its texts are clipped.
type UnknownTier struct {
	Policy, Tier string
	At           time.Time
}

// TierSample is the latest of some tiers.
type TierSample struct{ last atomic.Pointer[UnknownTier] }

// Keep keeps the names of a tier, unless it has just kept some.
func (s *TierSample) Keep(name, tier []byte) {
	if last := s.last.Load(); last == nil || time.Since(last.At) >= sampleInterval {
		s.last.Store(&UnknownTier{Clip(name), Clip(tier), time.Now()})
	}
}

// Recent returns the sample, or nil if there is none or it is old.
func (s *TierSample) Recent() *UnknownTier {
	last := s.last.Load()
	if last == nil || time.Since(last.At) > problemTTL {
		return nil
	}
	return last
}

// Report counts and samples an unknown tier, on the node that decides. For early, see Early.
func (u *UnknownTiers) Report(name, tier []byte, early bool) {
	u.count.Add(1)
	u.Sample(name, tier, early)
}

// Sample is Report for a node that does not decide, and so does not count.
func (u *UnknownTiers) Sample(name, tier []byte, early bool) {
	if early {
		u.Early.Keep(name, tier)
	} else {
		u.last.Keep(name, tier)
	}
}

// Count returns the number of reports. u may be nil.
func (u *UnknownTiers) Count() int64 {
	if u == nil {
		return 0
	}
	return u.count.Load()
}

// Recent returns the last sample, or nil if that is old or state has the tier by now. u may be nil.
func (u *UnknownTiers) Recent(state *engine.Keyspace) *UnknownTier {
	if u == nil {
		return nil
	}
	last := u.last.Recent()
	if last == nil {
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

// Describe is Recent as one line of text, or "".
func (u *UnknownTiers) Describe(state *engine.Keyspace) string {
	t := u.Recent(state)
	if t == nil {
		return ""
	}
	return "policy " + policy.Quote([]byte(t.Policy)) + " has no tier " + policy.Quote([]byte(t.Tier))
}

// DescribeInKey is the recent sample of InKey as one line of text, or "". u may be nil.
func (u *UnknownTiers) DescribeInKey() string {
	if u == nil {
		return ""
	}
	t := u.InKey.Recent()
	if t == nil {
		return ""
	}
	return t.Policy + "@" + t.Tier + ":KEY in place of " + t.Policy + ":KEY" // valid names, which need no quotes
}
