package rules

import (
	"errors"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/input"
	"github.com/stint-dev/stint/server/internal/policylint"
)

// A rate such as 1.000/h is rejected if it is new, and keeps its meaning if it is already in force. The parser
// cannot tell which, and must read every stored document, so it only warns and records the rate.

// ambiguousRate is one occurrence of a rate that input.CheckRate rejects.
type ambiguousRate struct {
	problem Warning
	policy  string // "" in a rule's limit
	rate    limit.Rate
}

// recordAmbiguousRate records arg if it is an ambiguous rate. arg is part of a valid limit of the named policy, or of
// a rule if the name is "".
func (f *fileParser) recordAmbiguousRate(n *yaml.Node, arg, policyName string) {
	err := input.CheckRate(arg)
	if err == nil || !f.chargeMemory(warningBytes) {
		return
	}
	rate, _ := limit.ParseRate([]byte(arg))
	f.ambiguous = append(f.ambiguous, ambiguousRate{Warning{f.name, n.Line, n.Column, err.Error()}, policyName, rate})
	f.warnAt(n, "%v; a server rejects it, unless it is already in force as the latter", err)
}

// CheckNewRates returns an error for the first ambiguous rate in p that is not in force yet. Policies are compared with
// set, and rules with the document inForce. Either may be nil.
func (p *Parsed) CheckNewRates(set *policy.Set, inForce *Parsed) error {
	inRules := map[limit.Rate]int{} // counted, so that a copy of an old rule is new
	if inForce != nil && p.Policies == nil {
		for _, a := range inForce.file.ambiguous {
			inRules[a.rate]++
		}
	}
	for _, a := range p.file.ambiguous {
		isStored := inRules[a.rate] > 0
		inRules[a.rate]--
		if a.policy != "" && set != nil {
			old := set.Get([]byte(a.policy))
			isStored = old != nil && policylint.HasRate(&old.Policy, a.rate)
		}
		if !isStored {
			return errors.New(a.problem.String())
		}
	}
	return nil
}
