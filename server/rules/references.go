package rules

import (
	"slices"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// PolicyWarnings returns a warning for each rule in use whose policy cannot limit it. find returns a policy, or nil.
func (l *Live[T]) PolicyWarnings(find func(name string) *policy.Policy) (all []Warning) {
	return l.fileInUse().policyWarnings(find)
}

// PolicyWarnings is that of Live.
func (p *Parsed) PolicyWarnings(find func(name string) *policy.Policy) []Warning {
	return p.file.policyWarnings(find)
}

func (f *file) policyWarnings(find func(name string) *policy.Policy) (all []Warning) {
	for _, o := range f.origins {
		for _, name := range o.policies {
			switch p := find(name); {
			case p == nil:
				all = append(all, o.warning("there is no policy %s, so the rule cannot be enforced: add it to the policies file, or create it with POLICY SET", quote(name)))
			case p.Kind == limit.KindLeases:
				all = append(all, o.warning("the policy %s limits concurrency, but nothing tells a rule when a request has ended: name a policy with another algorithm", quote(name)))
			}
		}
	}
	return all
}

// LogPolicyWarnings logs the PolicyWarnings, unless they are the same as at the last call and there was no reload.
func (l *Live[T]) LogPolicyWarnings(find func(name string) *policy.Policy) {
	now := loggedWarnings{l.inUse().parsed, l.PolicyWarnings(find)}
	if was := l.logged.Swap(&now); was == nil || was.of != now.of || !slices.Equal(was.all, now.all) {
		logWarnings(l.log, now.all)
	}
}

type loggedWarnings struct {
	of  *Parsed
	all []Warning
}
