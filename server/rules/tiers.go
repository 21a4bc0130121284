package rules

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/policy"
)

// addTiers returns own with the tiers that the value of its key "tiers" defines. words are those that own was parsed from.
func (f *policiesFile) addTiers(own policy.Policy, words []*yaml.Node, n *yaml.Node) (with policy.Policy, ok bool) {
	before := len(f.errs)
	params := parameters[own.Algorithm()]
	tiers := f.pairs(n, "tiers by name, like \"{free: {}, pro: {"+params[0]+": 1000}}\"")
	if len(tiers) > policy.MaxTiers {
		f.fail(tiers[policy.MaxTiers].key, "%s has %d tiers: want at most %d, and overrides for single customers", own.Name, len(tiers), policy.MaxTiers)
		return own, false
	}
	for _, tier := range tiers {
		words = append(words, withText(tier.key, "TIER"), tier.key)
		words = append(words, f.tierLimitWords(&own, tier)...)
	}
	if len(f.errs) > before {
		return own, false
	}
	return f.parseWords(own.Name, words)
}

// tierLimitWords returns the words that follow the name of a tier in POLICY SET.
func (f *policiesFile) tierLimitWords(own *policy.Policy, tier pair) []*yaml.Node {
	first, second := f.tierValues(own, tier)
	if first == nil && second == nil {
		return nil
	}
	// The values are parsed as a limit of their own, so that none of them can be taken for an option of the policy.
	defaults := own.Words()
	words := []*yaml.Node{withText(tier.key, defaults[0]), withText(tier.key, defaults[1]), withText(tier.key, defaults[2])}
	if first != nil {
		words[1] = first
	}
	if second != nil {
		words[2] = second
	}
	alone, ok := f.parseWords(own.Name, words)
	if !ok {
		return nil
	}
	f.warnRate(words[2], words[2].Value)
	if alone.Limit != own.Limit {
		f.warnLimit(words[1], &alone)
	}
	canonical := alone.Words()
	if second == nil {
		return []*yaml.Node{withText(first, canonical[1])}
	}
	return []*yaml.Node{withText(words[1], canonical[1]), withText(second, canonical[2])}
}

// tierValues returns the values that a tier has for the two parameters of its policy's algorithm, or nil for each that
// it leaves out.
func (f *policiesFile) tierValues(own *policy.Policy, tier pair) (first, second *yaml.Node) {
	if isNull(tier.value) {
		f.plain(tier.value)
		return nil, nil
	}
	name, params := quote(tier.key.Value), parameters[own.Algorithm()]
	want := strings.Join(params, " or ")
	var values [2]*yaml.Node
	for _, p := range f.pairs(tier.value, "tier "+name+" as a mapping, like \"{"+params[0]+": 1000}\", or \"{}\" for the policy's own limit") {
		key := p.key.Value
		switch i := slices.Index(params, key); {
		case slices.Contains(algorithms, key):
			f.fail(p.key, "tier %s has the algorithm of its policy, %s: give only its %s", name, own.Algorithm(), want)
		case slices.Contains(options, key):
			f.fail(p.key, "tier %s has the options of its policy: move %s there", name, key)
		case i < 0:
			f.fail(p.key, "unknown key %s in tier %s of a %s: want %s", quote(key), name, own.Algorithm(), want)
		case f.single(p):
			values[i] = p.value
		}
	}
	return values[0], values[1]
}

// withText returns a word with the position of n.
func withText(n *yaml.Node, text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Value: text, Line: n.Line, Column: n.Column}
}
