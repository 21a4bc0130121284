package rules

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// withoutTier strips the tier, if any, from a policy reference such as quota@pro.
func withoutTier(policyRef string) string {
	name, _, _ := policy.CutTier([]byte(policyRef))
	return policyRef[:len(name)]
}

var tierName = regexp.MustCompile(`^[A-Za-z0-9_.-]+$`)

// checkPolicyRef checks the syntax of a policy or tier reference. It does not check that the policy or tier exists.
func (f *fileParser) checkPolicyRef(n *yaml.Node) {
	name, tier, hasTier := policy.CutTier([]byte(n.Value))
	if err := policy.CheckName(name); err != nil {
		f.errorAt(n, "%v", err)
	} else if hasTier && (len(tier) > policy.MaxName || !tierName.Match(tier)) {
		f.errorAt(n, "invalid tier name %s: want 1 to %d letters, digits, '_', '.' or '-', like %s@pro", policy.Quote(tier), policy.MaxName, name)
	}
}

// PolicyWarnings returns a warning for each rule in use whose policy is missing, limits concurrency, or lacks the
// named tier. find must return nil for a policy that does not exist, and a policy with an empty Name if it cannot
// tell.
func (l *Live[T]) PolicyWarnings(find func(name string) *policy.Policy) (all []Warning) {
	return l.activeParseResult().referenceWarnings(find, missingPolicyText)
}

// PolicyWarnings is like Live.PolicyWarnings, for the rules in p.
func (p *Parsed) PolicyWarnings(find func(name string) *policy.Policy) []Warning {
	return p.file.referenceWarnings(find, missingPolicyText)
}

// ExplainedPolicyWarnings returns only the PolicyWarnings for rules that cannot be enforced. explain supplies the
// warning text for a missing policy.
func (p *Parsed) ExplainedPolicyWarnings(find func(name string) *policy.Policy, explain func(name string) string) []Warning {
	return p.file.policyWarnings(find, explain)
}

// TierWarnings returns only the PolicyWarnings for rules that name a missing tier. Such rules are enforced with the
// policy's own limit.
func (p *Parsed) TierWarnings(find func(name string) *policy.Policy) []Warning {
	return p.file.tierWarnings(find)
}

func (f *fileParser) referenceWarnings(find func(name string) *policy.Policy, explain func(name string) string) []Warning {
	return append(f.policyWarnings(find, explain), f.tierWarnings(find)...)
}

func (f *fileParser) tierWarnings(find func(name string) *policy.Policy) (all []Warning) {
	for _, o := range f.origins {
		for _, ref := range o.tiers {
			name, tier, _ := strings.Cut(ref, "@")
			p := find(name)
			if p == nil || p.Name == "" {
				continue
			}
			if !slices.ContainsFunc(p.Tiers.All(), func(t policy.Tier) bool { return t.Name == tier }) {
				all = append(all, o.newWarning("the policy %s has no tier %s, so these requests get the policy's own limit: add the tier, or correct the rule", quote(name), quote(tier)))
			}
		}
	}
	return all
}

func missingPolicyText(name string) string {
	return "there is no policy " + quote(name) + ", so the rule cannot be enforced: add it to the policies file, or create it with POLICY SET"
}

func (f *fileParser) policyWarnings(find func(name string) *policy.Policy, explain func(name string) string) (all []Warning) {
	for _, o := range f.origins {
		for _, name := range o.policies {
			switch p := find(name); {
			case p == nil:
				all = append(all, o.newWarning("%s", explain(name)))
			case p.Kind == limit.KindLeases:
				all = append(all, o.newWarning("the policy %s limits concurrency, but gateways do not report when a request ends: name a policy with another algorithm", quote(name)))
			}
		}
	}
	return all
}

// LogWarningsAgainst logs the PolicyWarnings for set if they have changed, or the rules were reloaded, since the last
// call. A policy that a revision has dropped gets a different warning, because it is still enforced.
func (l *Live[T]) LogWarningsAgainst(set *policy.Set) {
	find := func(name string) *policy.Policy {
		if p := set.Get([]byte(name)); p != nil {
			return &p.Policy
		}
		return nil
	}
	explain := func(name string) string {
		if p := set.Retired([]byte(name)); p == nil || p.Kind == limit.KindLeases {
			return missingPolicyText(name)
		}
		return "a revision has dropped the policy " + quote(name) + ", whose last definition is enforced only while the revision history keeps it: put the policy back, or remove the rule"
	}
	now := loggedWarnings{l.rulesInUse().parsed, l.activeParseResult().referenceWarnings(find, explain)}
	if was := l.logged.Swap(&now); was == nil || was.document != now.document || !slices.Equal(was.all, now.all) {
		logWarnings(l.log, now.all)
	}
}

type loggedWarnings struct {
	document *Parsed
	all      []Warning
}
