package command

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/resp"
)

// policyCommands manage the policies.
var policyCommands = []Command{
	{
		Name: "policy", Group: "policies", Since: "0.1.0", Arity: -2,
		Syntax:  "<SET | GET | LIST | DEL | GRANTS> [argument ...]",
		Summary: "Manages policies, which are limits with a name",
		Sub: []Command{
			{
				Name: "set", Arity: -5, Flags: Write,
				Syntax:  "name " + policy.Syntax(),
				Summary: "Creates or changes a policy",
				Traits: Traits{
					Access: AccessWrite, Scope: WholePolicy, Route: ToCatalog,
					Categories: Dangerous, Audit: Audited,
				},
				Run: runPolicySet,
			},
			{
				Name: "get", Arity: 3, Flags: ReadOnly,
				Syntax:  "name",
				Summary: "Shows a policy",
				// Applications need POLICY GET to enforce the limit themselves in the failure mode "local".
				Traits: Traits{Scope: NoKeys, Route: ToAnyShard, Categories: "+@limiter", Sidecar: true},
				Run:    runPolicyGet,
			},
			{
				Name: "list", Arity: -2, Flags: ReadOnly | Slow,
				Syntax:  "[SINCE token [POLICIES] [FIRST]]",
				Summary: "Shows all policies; with SINCE, tells a sidecar of a new revision and its rules",
				Traits:  Traits{Access: AccessRead, Scope: EveryKeyIfSince, Route: BySince},
				Run:     runPolicyList,
			},
			{
				Name: "del", Arity: -3, Flags: Write,
				Syntax:  "name [FORCE]",
				Summary: "Deletes a policy; with FORCE, also one that has grants",
				Traits: Traits{
					Access: AccessWrite, Scope: WholePolicy, Route: ToCatalog,
					Categories: Dangerous, Audit: Audited,
				},
				Run: runPolicyDel,
			},
			{
				Name: "grants", Since: "0.5.0", Arity: 3, Flags: ReadOnly | Slow,
				Syntax:  "name",
				Summary: "Counts the grants that deleting a policy would delete",
				Traits:  Traits{Access: AccessRead, Scope: WholePolicy, Route: ToEveryShard},
				Run:     runPolicyGrants,
			},
		},
	},
}

func runPolicySet(c *Ctx) {
	old := c.Tx.Policy(c.Args[2])
	var replaced *policy.Policy
	if old != nil && !revision.IsLocked(c.Tx.PolicySet(), old) {
		replaced = &old.Policy
	}
	p, err := policy.ParseEdit(c.Args[2], c.Args[3:], replaced)
	if err != nil {
		c.W.Error(ErrPolicy(err))
		return
	}
	if !c.requireNotFilePolicy(c.Args[2]) {
		return
	}
	if err := policy.CheckNewRates(replaced, c.Args[3:]); err != nil {
		c.W.Error("ERR " + err.Error())
		return
	}
	if err := revision.CheckEdits(c.Tx.PolicySet(), p); err != nil {
		c.W.Error("ERR " + err.Error())
		return
	}
	if err := c.Tx.HistoriesFit(p); err != nil {
		c.W.Error("OOM " + err.Error())
		return
	}
	if err := c.Tx.SetPolicy(p); err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	c.scratch().reset()
	if log := c.Log; log != nil && old != nil && old.Kind != p.Kind {
		c.Tx.After(func() {
			log.Warn("a policy's algorithm has changed: usage, blocks and exemptions are kept, but review the overrides that set a limit", "policy", old.Name)
		})
	}
	if log := c.Log; log != nil && old != nil && old.Kind == limit.KindLeases && p.Kind != old.Kind {
		c.Tx.After(func() {
			log.Warn("a policy no longer limits concurrency: SETTLE with cost 0 now refunds the request instead of releasing a lease, so callers that send it are not limited", "policy", old.Name)
		})
	}
	if log := c.Log; log != nil && old != nil && p.Retention() < old.Retention() {
		c.Tx.After(func() {
			log.Warn("a policy now keeps less usage history, or none: if this was a mistake, restore the previous definition now", "policy", old.Name, "was", strings.Join(old.Words(), " "))
		})
	}
	if old != nil {
		c.warnOfDroppedOptions(&old.Policy, &p)
		c.warnOfDroppedTiers(&old.Policy, &p)
		c.warnOfLostGrants(old, &p)
	}
	c.warnOfSuspiciousLimit(&p)
	c.W.OK()
}

// warnOfDroppedTiers logs the tiers of old that a POLICY SET has removed, and the arguments that would restore
// them.
func (c *Ctx) warnOfDroppedTiers(old, next *policy.Policy) {
	log, dropped := c.Log, policy.DroppedTiers(old, next)
	if log == nil || dropped == "" {
		return
	}
	c.Tx.After(func() {
		log.Warn("POLICY SET has dropped tiers, so callers in those tiers get the policy's base limit: if this was a mistake, set the policy again with all tiers",
			"policy", old.Name, "dropped", dropped, "was", strings.Join(old.Words(), " "))
	})
}

// policySetArityHint returns a hint to append to the arity error if a POLICY SET gives only a rate, like 100/month.
// Otherwise it returns "".
func policySetArityHint(c *Command, args [][]byte) string {
	if c.full == "policy|set" && len(args) == 4 && bytes.Contains(args[3], []byte("/")) {
		if _, err := policy.Parse(args[2], args[3:]); err != nil {
			return "; " + err.Error()
		}
	}
	return ""
}

// requireNotFilePolicy writes an error reply and returns false if the policy is in the policies file, because
// commands may not change such a policy.
func (c *Ctx) requireNotFilePolicy(name []byte) bool {
	if revision.IsLocked(c.Tx.PolicySet(), c.Tx.Policy(name)) {
		c.W.Error("ERR policy " + policy.Quote(name) + " comes from the policies file: change it there, and reload the servers or use stint apply")
		return false
	}
	return true
}

func runPolicyGet(c *Ctx) {
	if err := policy.CheckName(c.Args[2]); err != nil {
		c.W.Error(ErrPolicy(err))
		return
	}
	p := c.Tx.Policy(c.Args[2])
	if p == nil {
		c.W.Null()
		return
	}
	c.W.Value(describePolicy(p))
}

func runPolicyList(c *Ctx) {
	switch {
	case len(c.Args) == 2:
		listPolicies(c)
	case AsksSince(c.cmd, c.Args):
		runPolicyListSince(c)
	default:
		c.WrongArity()
	}
}

func listPolicies(c *Ctx) {
	all := c.Tx.Policies()
	c.W.Array(len(all))
	for _, p := range all {
		c.W.Value(describePolicy(p))
	}
}

// describePolicy returns the POLICY GET reply for p. It lists every option, so that readers need not know the
// defaults, except that day, borrow, history and tiers appear only if set.
//
// The spec field holds POLICY SET arguments that give the same decisions as p. Released clients and sidecars parse
// spec, and fail open if it contains an unknown keyword. HISTORY, which affects no decision, therefore appears only
// in full_spec. Released sidecars parse full_spec too, so tiers have a separate field. For the same reason, SOFT and
// UNLIMITED appear only in full_tiers.
func describePolicy(p *engine.Policy) resp.Map {
	a := policy.AlgorithmOf(p.Kind)
	ban, source, shadow := "no", "command", "no"
	if b := p.Ban; b.After > 0 {
		ban = fmt.Sprintf("%d %s %s", b.After, limit.PeriodString(b.Within), limit.PeriodString(b.For))
	}
	if p.File {
		source = "file"
	}
	if p.Shadow {
		shadow = "yes"
	}
	all := resp.Map{"name", p.Name, "algorithm", a.Word, a.Params[0], limit.UnitsOf(p.Limit), a.Params[1], policy.Pace(p.Kind, p.Limit)}
	if p.Kind == limit.KindCalendar {
		all = append(all, "tz", p.Zone.String())
	}
	if p.Day != 0 {
		all = append(all, "day", int(p.Day))
	}
	switch {
	case p.Horizon == policy.NoLoans:
		all = append(all, "borrow", "no")
	case p.Horizon > 0:
		all = append(all, "borrow", limit.PeriodString(p.Horizon))
	}
	deciding := p.Policy
	deciding.Tiers = policy.Tiers{}
	if p.History > 0 {
		all = append(all, "history", int64(p.History), "full_spec", strings.Join(deciding.Words(), " "))
	}
	hard := p.Policy
	hard.Tiers = p.Tiers.Hardened()
	if p.HasTiers() {
		all = append(all, "tiers", strings.Join(hard.TierWords(), " "))
	}
	if hard.Tiers != p.Tiers {
		all = append(all, "full_tiers", strings.Join(p.TierWords(), " "))
	}
	deciding.History = 0
	return append(all,
		"unit", p.Unit.String(), "fail", p.Fail.String(), "shadow", shadow, "jitter", int(p.Jitter), "ban", ban, "scale", int(p.Scale),
		"source", source, "spec", strings.Join(deciding.Words(), " "),
	)
}
