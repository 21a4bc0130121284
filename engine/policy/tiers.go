package policy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A tier is a higher limit of a policy that a check names as policy@tier. All tiers share the policy's counters,
// overrides and statistics, so nothing is stored about the tier of a key.

// PlansLevel is the format level (see engine.FormatLevel) from which on there are tiers, lifetime quotas, grants, and
// keys with several overrides.
const PlansLevel = 11

// MaxTiers is the most tiers that a policy can have.
const MaxTiers = 32

// Tier is one of the tiers of a policy.
type Tier struct {
	Name string // as that of a policy, in which case matters

	// Limit has A, and of a bucket perhaps the rate. What is 0 is the policy's own, also after an edit of that.
	Limit limit.Params
}

// Tiers are those of a policy. They can be compared with ==, and the zero value is none.
type Tiers struct {
	packed string // by name: its length in a byte, the name, and A, B and C as unsigned varints
}

// packTiers sorts all.
func packTiers(all []Tier) Tiers {
	slices.SortFunc(all, func(a, b Tier) int { return cmp.Compare(a.Name, b.Name) })
	var b []byte
	for _, t := range all {
		b = append(append(b, byte(len(t.Name))), t.Name...)
		b = appendLimit(b, t.Limit)
	}
	return Tiers{string(b)}
}

// All returns the tiers, sorted by name.
func (t Tiers) All() (all []Tier) {
	for b := []byte(t.packed); len(b) > 0 && int(b[0]) < len(b); {
		end := 1 + int(b[0])
		tier := Tier{Name: string(b[1:end])}
		b = decodeLimit(b[end:], &tier.Limit)
		all = append(all, tier)
	}
	return all
}

// HasTiers reports whether the policy has any.
func (p *Policy) HasTiers() bool { return p.Tiers.packed != "" }

// LimitOf returns the whole limit of one of the policy's tiers.
func (p *Policy) LimitOf(t Tier) limit.Params {
	l := limit.BucketLimitOf(t.Limit) // a bucket has every number that any policy has
	base := limit.BucketLimitOf(p.Limit)
	l.Capacity = cmp.Or(l.Capacity, base.Capacity)
	l.Rate.Count = cmp.Or(l.Rate.Count, base.Rate.Count)
	l.Rate.Period = cmp.Or(l.Rate.Period, base.Rate.Period)
	return l.Params()
}

// CutTier splits the word with which a check names a policy, such as quota@pro. found is false for a word without a
// tier, for the name of a rule and for an inline limit. The tier may be any text, because an unknown one is no error.
func CutTier(word []byte) (name, tier []byte, found bool) {
	at := bytes.IndexByte(word, '@')
	if at <= 0 || IsInline(word[:at]) {
		return word, nil, false
	}
	return word[:at], word[at+1:], true
}

// InTier returns the policy with the limit of one of its tiers. For a tier that it lacks, that is its own limit.
func (p *Named) InTier(tier []byte) (in *Named, known bool) {
	if p.tiers == nil {
		return p, false
	}
	in = p.tiers.byName[string(tier)]
	return cmp.Or(in, p.tiers.own), in != nil
}

// EachTier yields what InTier returns for each tier, by name.
func (p *Named) EachTier(yield func(*Named) bool) {
	if p.tiers == nil {
		return
	}
	for _, in := range p.tiers.sorted {
		if !yield(in) {
			return
		}
	}
}

// tierPolicies is a policy of a Set under each of its tiers.
type tierPolicies struct {
	own    *Named
	sorted []*Named
	byName map[string]*Named
}

// buildTierPolicies prepares InTier, so that a check needs no copy of the policy.
func (p *Named) buildTierPolicies() {
	if !p.HasTiers() {
		return
	}
	p.tiers = &tierPolicies{own: p, byName: map[string]*Named{}}
	for _, t := range p.Tiers.All() {
		in := *p
		in.Tier, in.Limit = t.Name, p.LimitOf(t)
		if p.Usual != nil {
			usual := *p.Usual
			usual.Tier, usual.Limit = in.Tier, in.Limit
			in.Usual = &usual
		}
		p.tiers.sorted = append(p.tiers.sorted, &in)
		p.tiers.byName[t.Name] = &in
	}
}

// maxTierCapacity is the Ceiling of the policy for keys without an override.
func (p *Policy) maxTierCapacity() int64 {
	if !p.HasTiers() || !isBucket(p.Kind) {
		return 0
	}
	return p.HighestLimit()
}

// HighestLimit is the highest capacity or limit of the policy and its tiers.
func (p *Policy) HighestLimit() int64 {
	highest := view.Units(p.Limit)
	for _, t := range p.Tiers.All() {
		highest = max(highest, view.Units(t.Limit))
	}
	return highest
}

func isBucket(k limit.Kind) bool { return k == limit.KindBucket || k == limit.KindLeak }

func (p *Policy) checkTiers() error {
	all := p.Tiers.All()
	switch {
	case len(all) > MaxTiers:
		return fmt.Errorf("a policy has at most %d tiers, not %d", MaxTiers, len(all))
	case len(all) > 0 && (p.Name == "" || IsRule(p.Name)):
		return errors.New("only a policy with a name can have tiers")
	case packTiers(all) != p.Tiers:
		return errors.New("its tiers are cut short or out of order")
	}
	for i, t := range all {
		if !isValidTierName([]byte(t.Name)) || (i > 0 && all[i-1].Name == t.Name) {
			return fmt.Errorf("the name of tier %s is invalid, or not the only one", Quote([]byte(t.Name)))
		}
		if err := p.checkTier(t); err != nil {
			return err
		}
	}
	return nil
}

func isValidTierName(name []byte) bool {
	return len(name) >= 1 && len(name) <= MaxName && !slices.ContainsFunc(name, func(c byte) bool { return !isNameByte(c) })
}

// checkTier returns an error unless t is a limit of the policy's shape, and in no number below the policy's own. So a
// misspelt tier never gets more than the one that was meant.
func (p *Policy) checkTier(t Tier) error {
	name, l := "tier "+Quote([]byte(t.Name)), p.LimitOf(t)
	rate := view.Rate(t.Limit)
	hasRate := rate != limit.Rate{}
	if hasRate && (!isBucket(p.Kind) || view.Units(t.Limit) == 0 || rate.Count == 0 || rate.Period == 0) {
		return fmt.Errorf("%s has other numbers than a %s", name, p.Algorithm())
	}
	if err := checkLimit(p.Kind, l); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	const advice = ": give the policy the lowest limit, because an unknown tier gets that"
	if view.Units(l) < view.Units(p.Limit) {
		return fmt.Errorf("%s has a lower %s than its policy, %d against %d"+advice, name, AlgorithmOf(p.Kind).Params[0], view.Units(l), view.Units(p.Limit))
	}
	if isBucket(p.Kind) && limit.BucketLimitOf(p.Limit).Faster(limit.BucketLimitOf(l)) {
		return fmt.Errorf("%s has a lower rate than its policy, %s against %s"+advice, name, Pace(p.Kind, l), Pace(p.Kind, p.Limit))
	}
	return nil
}

// TierWords are those of Words that define the tiers, such as TIER free TIER pro 100 10/s.
func (p *Policy) TierWords() (words []string) {
	for _, t := range p.Tiers.All() {
		words = append(words, "TIER", t.Name)
		if view.Units(t.Limit) != 0 {
			words = append(words, strconv.FormatInt(view.Units(t.Limit), 10))
		}
		if view.Rate(t.Limit).Count != 0 {
			words = append(words, Pace(p.Kind, t.Limit))
		}
	}
	return words
}
