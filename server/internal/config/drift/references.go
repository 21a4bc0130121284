package drift

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// Rules holds the rules and policies that a node enforces. The values are immutable, so comparing the pointers
// shows whether they must be checked again.
type Rules struct {
	Requests, Envoy *rules.Parsed // nil: no rules of that kind
	Policies        *policy.Set   // nil: the policies are not known yet
}

// policyRefCache caches the result of checking the policies that the rules refer to.
type policyRefCache struct {
	input    Rules
	findings []Finding
	count    int
}

// findBrokenRefs returns the findings about rules whose policy is missing, dropped or unusable, and the number of
// such rules.
func (r *policyRefCache) findBrokenRefs(in Rules) ([]Finding, int) {
	if in != r.input {
		*r = policyRefCache{input: in}
		for _, doc := range [...]*rules.Parsed{in.Requests, in.Envoy} {
			if doc != nil && in.Policies != nil {
				r.checkDocument(doc, in.Policies)
			}
			r.findings = append(r.findings, findDefectiveRules(doc)...)
			r.findings = append(r.findings, findPlainCredentials(doc)...)
		}
		if in.Envoy != nil && in.Policies != nil {
			r.findings = append(r.findings, findOmittedForce(in.Envoy, in.Policies)...)
		}
	}
	return slices.Clone(r.findings), r.count
}

// policyProblem describes what is wrong with a policy that a rule refers to.
type policyProblem struct {
	cause       Cause
	title, text string
}

var (
	missingPolicy     = policyProblem{NoPolicy, "a policy that does not exist", "cannot be enforced. Add the policy to the policies file and reload, use stint apply, or create it with POLICY SET"}
	concurrencyPolicy = policyProblem{NoPolicy, "a policy that limits concurrency", "cannot be enforced, because gateways do not report when a request ends. Name a policy with another algorithm and reload, or use stint apply"}
	droppedPolicy     = policyProblem{RetiredPolicy, "a policy that a revision has dropped", "still uses the policy's last definition, but only while the revision history keeps that definition. Put the policy back or remove the rule, and then reload the files or run stint apply"}
)

func findPolicyProblem(set *policy.Set, name string) policyProblem {
	p, l := set.Get([]byte(name)), policyProblem{}
	if p == nil {
		p, l = set.Retired([]byte(name)), droppedPolicy
	}
	switch {
	case p == nil:
		return missingPolicy
	case p.Kind == limit.KindLeases:
		return concurrencyPolicy
	}
	return l
}

func (r *policyRefCache) checkDocument(doc *rules.Parsed, set *policy.Set) {
	counts, named := map[policyProblem]int{}, map[policyProblem][]string{}
	for _, o := range doc.Origins() {
		var problems []policyProblem
		for _, name := range o.Policies() {
			l := findPolicyProblem(set, name)
			if l == (policyProblem{}) || slices.Contains(problems, l) {
				continue
			}
			problems = append(problems, l)
			counts[l]++
			if counts[l] <= maxNamed {
				named[l] = append(named[l], Excerpt(fmt.Sprintf("%s:%d (policy %q)", o.File, o.Line, name)))
			}
		}
		r.count += min(len(problems), 1)
	}
	for _, l := range [...]policyProblem{missingPolicy, concurrencyPolicy, droppedPolicy} {
		n, one, several := counts[l], "A rule", "rules"
		if n == 0 {
			continue
		}
		if doc.Kind == revision.EnvoyRules {
			one, several = "An Envoy rule", "Envoy rules"
		}
		f := Finding{Cause: l.cause, Option: string(doc.Kind), Problem: true, Self: true, Count: n}
		f.Title, f.Text = one+" names "+l.title, "the rule at "+named[l][0]+" "+l.text
		if n > 1 {
			f.Title, f.Text = fmt.Sprintf("%d %s name %s", n, several, l.title), "each of the rules at "+formatNameList(named[l], n)+" "+l.text
		}
		r.findings = append(r.findings, f)
	}
}
