package command

import (
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/traits"
)

// MaxLimits is how many limits LIMITALL can check at once.
const MaxLimits = check.MaxLimits

// limitRows names the fields of each limit in the replies of LIMITALL and CHECK.
const limitRows = "policy " + decisionReply + " reason lease"

// namedCommands decide under policies: limits that the server stores, so that the code of callers need not.
var namedCommands = []Command{
	{
		Name: "limit", Group: "limits", Since: "0.1.0", Arity: -3,
		Flags: Write | DenyOOM | Fast, FirstKey: 2, LastKey: 2, Step: 1,
		Syntax:   "policy key [cost] [PEEK | FORCE | ATMOST] [SHADOW] [MAXWAIT period] [ID id [TTL period]] [FROM address] [UNLESSBLOCKED address]",
		Summary:  "Checks a request against a policy",
		Reply:    decisionReply + " reason lease",
		Policies: policyExtractor(check.CmdLimit),
		Traits:   traits.Set{Access: traits.ReadWrite, Scope: traits.PolicyKey, Route: traits.ByPolicyKey},
		Run:      runLimit,
	},
	{
		Name: "limitall", Group: "limits", Since: "0.1.0", Arity: -4,
		Flags: Write | DenyOOM | Fast, FirstKey: 2, LastKey: -2, Step: 3, // if there is no ID
		Keys: keyExtractor(check.CmdLimitAll), Policies: policyExtractor(check.CmdLimitAll),
		Syntax:  "policy key cost [ID id] [policy key cost [ID id] ...] [MAXWAIT period] [TTL period] [UNLESSBLOCKED address]",
		Summary: "Checks up to 64 limits atomically; if one denies, none is charged",
		Reply:   "allowed refused_by wait_ms limits", Rows: limitRows,
		Traits: traits.Set{Access: traits.ReadWrite, Scope: traits.PolicyKeys, Route: traits.ByLimits},
		Run:    runLimitAll,
	},
}

// CHECK never reaches a store. The node that receives it sends LIMITALL in its place and renders the reply (see
// ask.Asker.AskChecks), so its own --http-headers apply, and a leader or an upstream may be of a release without CHECK.
var checkCommands = []Command{{
	Name: "check", Group: "limits", Since: "0.4.0", Arity: -4,
	Flags: Write | DenyOOM | Fast, FirstKey: 2, LastKey: -2, Step: 3, // if there is no option
	Keys: keyExtractor(check.CmdCheck), Policies: policyExtractor(check.CmdCheck),
	Syntax:  "policy key cost [policy key cost ...] [ID id [TTL period]] [MAXWAIT period] [UNLESSBLOCKED address] [WITH MODES]",
	Summary: "Checks up to 64 limits atomically, and replies the HTTP status, headers and problem document for the caller",
	Reply:   "status headers body wait_ms limits modes", Rows: limitRows,
	// The store sees a LIMITALL, so CHECK needs no route.
	Traits: traits.Set{Access: traits.ReadWrite, Scope: traits.PolicyKeys},
	Run:    func(c *Ctx) { c.W.Error("ERR CHECK is not allowed in a script: use LIMITALL") },
}}

// ENFORCE is how /check and Envoy's service reach the store, and so the leader of a cluster. Unlike LIMITALL it
// never fails as a whole because of one limit, since gateways usually let a request pass after an error.
// ask.Asker.Enforce writes it and reads the reply.
var enforceCommands = []Command{{
	Name: "enforce", Group: "limits", Since: "0.3.0", Arity: -(2 + check.EnforceWords), Flags: Write | DenyOOM,
	FirstKey: 4, LastKey: -6, Step: check.EnforceWords,
	Syntax:   "default-fail how policy key cost fail counter address id [how policy key cost fail counter address id ...] [UNLESSBLOCKED address]",
	Summary:  "Decides a gateway's request. Nodes send it to their leader and sidecars to their upstream; applications use LIMITALL",
	Rows:     decisionReply + " reason error",
	Policies: policyExtractor(check.CmdEnforce),
	// ENFORCE is for administrators, because it refunds, and chooses counters and failure modes.
	Traits: traits.Set{
		Access: traits.ReadWrite, Scope: traits.EveryKey, Route: traits.ByLimits,
		Categories: "-@limiter +@admin +@dangerous", Audit: traits.Audited,
	},
	Run: runEnforce,
}}

// keyExtractor returns the field Keys of a command.
func keyExtractor(cmd check.Command) func(args [][]byte) [][]byte {
	return limitArgExtractor(cmd, func(l *check.Limit) []byte { return l.Key })
}

// policyExtractor returns the field Policies of a command.
func policyExtractor(cmd check.Command) func(args [][]byte) [][]byte {
	return limitArgExtractor(cmd, func(l *check.Limit) []byte { return l.Policy })
}

func limitArgExtractor(cmd check.Command, pick func(*check.Limit) []byte) func(args [][]byte) [][]byte {
	return func(args [][]byte) (picked [][]byte) {
		c := check.Parse(cmd, args)
		defer c.Free()
		for i := range c.Limits {
			picked = append(picked, pick(&c.Limits[i]))
		}
		return picked
	}
}

// parseCheck parses the current command. The result is valid until the next one.
func (c *Ctx) parseCheck() *check.Check {
	parsed := &c.scratch().check
	parsed.Parse(c.cmd.check, c.Args)
	return parsed
}
