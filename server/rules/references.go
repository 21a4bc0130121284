package rules

import (
	"slices"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// PolicyWarnings returns a warning for each rule in use whose policy cannot limit it. find returns a policy, or nil.
func (l *Live[T]) PolicyWarnings(find func(name string) *policy.Policy) (all []Warning) {
	return l.fileInUse().policyWarnings(find, noSuchPolicy)
}

// PolicyWarnings is that of Live.
func (p *Parsed) PolicyWarnings(find func(name string) *policy.Policy) []Warning {
	return p.file.policyWarnings(find, noSuchPolicy)
}

// ExplainedPolicyWarnings is PolicyWarnings for a caller that knows why a policy is missing. explain returns the text.
func (p *Parsed) ExplainedPolicyWarnings(find func(name string) *policy.Policy, explain func(name string) string) []Warning {
	return p.file.policyWarnings(find, explain)
}

func noSuchPolicy(name string) string {
	return "there is no policy " + quote(name) + ", so the rule cannot be enforced: add it to the policies file, or create it with POLICY SET"
}

func (f *file) policyWarnings(find func(name string) *policy.Policy, explain func(name string) string) (all []Warning) {
	for _, o := range f.origins {
		for _, name := range o.policies {
			switch p := find(name); {
			case p == nil:
				all = append(all, o.warning("%s", explain(name)))
			case p.Kind == limit.KindLeases:
				all = append(all, o.warning("the policy %s limits concurrency, but nothing tells a rule when a request has ended: name a policy with another algorithm", quote(name)))
			}
		}
	}
	return all
}

// LogPolicyWarnings logs the PolicyWarnings, unless they are the same as at the last call and there was no reload.
func (l *Live[T]) LogPolicyWarnings(find func(name string) *policy.Policy) {
	l.logPolicyWarnings(find, noSuchPolicy)
}

// LogWarningsAgainst is LogPolicyWarnings for a set of policies, in which one that a revision has dropped still decides.
func (l *Live[T]) LogWarningsAgainst(set *policy.Set) {
	find := func(name string) *policy.Policy {
		if p := set.Get([]byte(name)); p != nil {
			return &p.Policy
		}
		return nil
	}
	l.logPolicyWarnings(find, func(name string) string {
		if p := set.Retired([]byte(name)); p == nil || p.Kind == limit.KindLeases {
			return noSuchPolicy(name)
		}
		return "a revision has dropped the policy " + quote(name) + ", whose last definition decides only for as long as the history keeps it: put the policy back, or remove the rule"
	})
}

func (l *Live[T]) logPolicyWarnings(find func(name string) *policy.Policy, explain func(name string) string) {
	now := loggedWarnings{l.rulesInUse().parsed, l.fileInUse().policyWarnings(find, explain)}
	if was := l.logged.Swap(&now); was == nil || was.of != now.of || !slices.Equal(was.all, now.all) {
		logWarnings(l.log, now.all)
	}
}

type loggedWarnings struct {
	of  *Parsed
	all []Warning
}
