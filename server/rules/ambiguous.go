package rules

import (
	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// recordAmbiguousRate records a defect if arg is an ambiguous rate, such as 1.000/h. arg is part of a valid limit of
// the named policy, or of a rule if the name is "".
func (f *fileParser) recordAmbiguousRate(n *yaml.Node, arg, policyName string) {
	err := policy.CheckRate(arg)
	if err == nil {
		return
	}
	rate, _ := limit.ParseRate([]byte(arg))
	f.addDefect(Defect{Warning: Warning{f.name, n.Line, n.Column, err.Error()}, subject: err.Error(), policy: policyName, rate: rate})
}
