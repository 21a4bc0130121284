package command

import (
	"bytes"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

// Rules gives commands access to the rules files of the executing node, which in a cluster is the leader.
// rules.Catalog implements it.
type Rules interface {
	// Names returns the names of the rules with an inline limit: see policy.IsRule.
	Names() []string
	// Limit returns the inline limit that the named rule applies to key.
	Limit(name, key []byte) (p policy.Policy, ok bool)
	// Keys returns the counter keys that the rules use for a caller under the named policy or rule. The caller is a
	// value such as an API key or an address.
	Keys(name, caller []byte) []string
	// Forms returns the key patterns of the named policy or rule, with * for each part that comes from the request.
	Forms(name []byte) []string
	// Policies returns the policies that the named HTTP rule or Envoy domain uses, each with a key pattern: "api:ip=*".
	Policies(name []byte) []string
}

var rulesCommands = []Command{{
	Name: "rules", Group: "policies", Since: "0.3.0", Arity: -2,
	Syntax:  "<LIST | GET | KEYS | FORMS | POLICIES> [argument ...]",
	Summary: "Shows the limits and keys of --rules and --envoy-rules",
	Sub: []Command{
		{
			Name: "list", Arity: 2, Flags: ReadOnly | Slow,
			Summary: "Lists the names of inline limits, such as @login, which LIMIT and OVERRIDE take like a policy",
			Traits:  Traits{Scope: NoKeys, Route: ToAnyShard},
			Run:     func(c *Ctx) { c.writeRulesList(Rules.Names) },
		},
		{
			Name: "get", Arity: 4, Flags: ReadOnly,
			Syntax:  "name key",
			Summary: "Shows the inline limit of a key, as POLICY GET shows a policy",
			Traits:  Traits{Scope: NoKeys, Route: ToAnyShard},
			Run:     runRulesGet,
		},
		{
			Name: "keys", Arity: 4, Flags: ReadOnly | Slow,
			Syntax:  "policy caller",
			Summary: "Lists the keys under which the rules count an address, or the value of a header, cookie or parameter",
			Traits:  Traits{Scope: NoKeys, Route: ToAnyShard},
			Run:     func(c *Ctx) { c.writeRulesList(func(r Rules) []string { return r.Keys(c.Args[2], c.Args[3]) }) },
		},
		{
			Name: "forms", Arity: 3, Flags: ReadOnly | Slow,
			Syntax:  "policy",
			Summary: "Lists what the rules count by under a policy or an inline limit, such as ip=*",
			Traits:  Traits{Scope: NoKeys, Route: ToAnyShard},
			Run:     func(c *Ctx) { c.writeRulesList(func(r Rules) []string { return r.Forms(c.Args[2]) }) },
		},
		{
			Name: "policies", Since: "0.10.0", Arity: 3, Flags: ReadOnly | Slow,
			Syntax:  "rule",
			Summary: "Lists the policies that a rule or an Envoy domain uses, and what it counts by under each",
			Traits:  Traits{Scope: NoKeys, Route: ToAnyShard},
			Run:     func(c *Ctx) { c.writeRulesList(func(r Rules) []string { return r.Policies(c.Args[2]) }) },
		},
	},
}}

// writeRulesList writes the result of list as an array, or an empty array if there are no rules.
func (c *Ctx) writeRulesList(list func(Rules) []string) {
	var all []string
	if c.rules != nil {
		all = list(c.rules)
	}
	c.W.Array(len(all))
	for _, s := range all {
		c.W.BulkString(s)
	}
}

func runRulesGet(c *Ctx) {
	p := c.findPolicyOrRule(c.Args[2], c.Args[3])
	if p == nil || !policy.IsRule(c.Args[2]) {
		c.W.Null()
		return
	}
	shown := *p
	shown.Name, shown.File = string(c.Args[2]), true
	c.W.Value(describePolicy(&shown))
}

// ruleLimit returns the inline limit that the rules have for a key.
func (c *Ctx) ruleLimit(name, key []byte) (p policy.Policy, ok bool) {
	if c.rules == nil || !policy.IsRule(name) {
		return p, false
	}
	return c.rules.Limit(name, key)
}

// findPolicyOrRule returns the named policy, or the named rule's limit for key, or nil. For a rule that is missing
// from this node's files, it uses the limit in the rule's stored record, so that the rule's overrides can still be
// listed and deleted.
func (c *Ctx) findPolicyOrRule(name, key []byte) *engine.Policy {
	record := c.decider.Policy(name)
	if !policy.IsRule(name) {
		return record
	}
	own, ok := c.ruleLimit(name, key)
	if !ok && record == nil {
		return nil
	} else if !ok {
		own = record.Policy
		own.Name = ""
	}
	p := policy.ForRule(own, record)
	return &p
}

// policyOfKey is findPolicyOrRule for a whole key, such as api:alice.
func (c *Ctx) policyOfKey(stored []byte) *engine.Policy {
	name, key, ok := bytes.Cut(stored, []byte(":"))
	if !ok {
		return nil
	}
	return c.findPolicyOrRule(name, key)
}

// errNoRule is the error for the name of a rule that this node does not have.
func errNoRule(name []byte) string {
	return "ERR unknown rule " + policy.Quote(name) + ": RULES LIST shows those with an inline limit; stint status names the nodes whose rules file is not in force"
}
