package operate

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Rule specifies an override to set on a key.
type Rule struct {
	Words []string // the args of OVERRIDE SET: OPEN, BLOCK, x10, +500 or a limit; or only a limit's first number
	For   string   // the duration, such as 12h; empty for no expiry
	Note  string

	KeepBlock bool // put the override beneath the key's block, which stays in force; implied for a raise
}

// parseRaise parses r.Words as a raise, such as x10 or +500. sign is 0 for any other override.
func (r Rule) parseRaise() (sign byte, n int64) {
	return parseRaise(strings.TrimSpace(strings.Join(r.Words, " ")))
}

// offerActions fills k.Actions with the actions that an operator can take on the key. It omits actions that would
// have no effect, and sets Action.Remedy on actions that let a denied key pass.
func (k *keyInspector) offerActions() {
	grantable := k.checkGrantable() == nil && k.checkOverrideHasEffect() == nil
	// If usage is far above the limit, the last check probably named the wrong tier, so grants and resets are
	// offered later in the list.
	wrongTier := len(k.findTiersCoveringUsage()) > 0 && k.debt > k.Limit/10
	grantFirst := grantable && !wrongTier && (k.verdict.isOverLimit() || (k.isPrepaid() && k.Allowed))
	if grantFirst {
		k.Actions = append(k.Actions, k.newGrantActions()...)
	}
	if !wrongTier {
		k.offerReset()
	}
	k.offerEndOverride()
	if k.Policy == "" || k.checkOverrideHasEffect() != nil {
		return
	}
	who := "this key"
	if k.isMultiCallerNetwork() {
		who = "this network"
	}
	if k.Reason != "exempt" && k.canSupersedeOverride() {
		k.offerRaise()
		k.offerExemption(who)
	}
	k.offerTemporaryUnblock(who)
	if grantable && !grantFirst {
		k.Actions = append(k.Actions, k.newGrantActions()...)
	}
	if wrongTier {
		k.offerReset()
	}
	if k.Reason != "blocked" || slices.ContainsFunc(k.Counters, func(c Counter) bool { return c.Allowed }) {
		k.Actions = append(k.Actions, Action{
			ID: "block", Label: "Block …", Danger: true, Effect: "Denies every request of " + who + " until somebody ends the block.",
			Command: "stint block " + shellQuoteKey(k.id), do: k.newOverrideAction("BLOCK", ""),
		})
	}
}

func (k *keyInspector) newOverrideAction(word, length string) actionFunc {
	return func(ctx context.Context, s Server) error {
		return k.applyOverride(ctx, s, Rule{Words: []string{word}, For: length, KeepBlock: word != "BLOCK"})
	}
}

// hasOwnBlock reports whether the key has a block that is not inherited, even if a higher override layer hides that
// block.
func (k *keyInspector) hasOwnBlock() bool { return hasBlock(k.override) && !k.isOverrideInherited() }

// blockRemainsNote returns the sentence to append to Action.Effect if the key has its own block, or "".
func (k *keyInspector) blockRemainsNote() string {
	if k.hasOwnBlock() {
		return " The block stays."
	}
	return ""
}

// keepBlockFlag returns the flag to append to Action.Command if the key has its own block, or "".
func (k *keyInspector) keepBlockFlag() string {
	if k.hasOwnBlock() {
		return " --keep-block"
	}
	return ""
}

const allLeases = "all leases, including those of jobs that are still running"

// describeReset returns the effect of a reset, to continue a sentence.
func (k *keyInspector) describeReset() string {
	if k.holdsLeases() {
		return "releases " + allLeases
	}
	return "resets this key's usage"
}

func (k *keyInspector) offerReset() {
	reset := Action{ID: "reset", Label: "Reset", Effect: "Resets this key's usage.", Command: "stint unblock " + shellQuoteKey(k.id), do: k.runReset}
	after := k.stateAfterUnblock(false)
	switch {
	case k.blocked && k.isOverrideInherited():
		under := Escape(k.overrideKey)
		reset = Action{
			ID: "unblock:" + under, Label: "Unblock " + Escape(k.trimPolicy(k.overrideKey)), Command: "stint unblock " + Word(under),
			Effect: "Ends the block of " + under + ". All usage stays.",
			do:     func(ctx context.Context, s Server) error { return Unblock(ctx, s, under) },
		}
	case k.hasOwnBlock():
		reset.Label, reset.Effect, reset.do = "Unblock", "Ends the block. The key keeps its usage and its other overrides.", k.runUnblock
	case k.Reason == "banned":
		usage := "If the limit is used up, the usage is reset too."
		if k.isResetIneffective() {
			usage = "The key's balance is unchanged."
		}
		reset.Label, reset.Effect, reset.do = "Unblock", "Ends the ban. "+usage+" If the caller goes on like this, it is banned again.", k.runUnblock
		after.reset = !k.isResetIneffective() && !k.wouldAllow(after, k.verdict.tier)
		if after.reset && (k.hasCalendarQuota() || k.holdsLeases()) {
			reset.Effect = "Ends the ban, and " + k.describeReset() + "."
			reset.Command += " --reset"
			reset.do = k.runReset
		}
	case k.isResetIneffective():
		return
	default:
		if k.holdsLeases() {
			reset.Effect = "Releases " + allLeases + "."
		}
		if k.state.number("overage") > 0 {
			reset.Effect = "Restores this key's allowance for the period. Spent grants stay spent."
		}
		reset.Command += " --reset"
		after.reset = true
	}
	if saved := k.stored.number("saved"); after.reset && saved > 0 {
		reset.Effect += " This also resets the saved usage of the key's previous calendar quota, which is " + formatNumber(saved) + "."
	}
	k.Actions = append(k.Actions, k.markIfRemedy(reset, after))
	if k.mayStayDeniedAfterUnblock() && !k.isResetIneffective() {
		k.offerUnblockWithReset()
	}
}

// mayStayDeniedAfterUnblock reports whether the key has its own block, and might still be denied once that block is
// removed.
func (k *keyInspector) mayStayDeniedAfterUnblock() bool {
	p := k.stateAfterUnblock(false)
	return !k.Allowed && k.hasOwnBlock() && len(k.findPassingTiers(p)) < len(p.tiers)
}

// offerUnblockWithReset offers to unblock the key and reset its usage, for a blocked key that is also over its
// limit.
func (k *keyInspector) offerUnblockWithReset() {
	both := k.markIfRemedy(Action{
		ID: "unblock-reset", Label: "Unblock and reset", Command: "stint unblock " + shellQuoteKey(k.id) + " --reset", do: k.runReset,
		Effect: "Ends the block, and " + k.describeReset() + ". Without --reset, only the block ends, and its usage still counts against its limit.",
	}, k.stateAfterUnblock(true))
	if both.Remedy {
		k.Actions = append(k.Actions, both)
	}
}

// offerTemporaryUnblock offers a one-hour exemption on top of the key's own block, if removing the block might
// leave the key denied.
func (k *keyInspector) offerTemporaryUnblock(who string) {
	if !k.mayStayDeniedAfterUnblock() {
		return
	}
	k.Actions = append(k.Actions, Action{
		ID: "suspend", Label: "Unblock for 1 h", Command: "stint override " + shellQuoteKey(k.id) + " open --for 1h", Remedy: true,
		Effect: "Lets every request of " + who + " pass for an hour, despite its block and its limit. stint unblock would end only its own block, which may not be enough.",
		do: func(ctx context.Context, s Server) error {
			return k.applyOverride(ctx, s, Rule{Words: []string{"OPEN"}, For: "1h"})
		},
	})
}

// offerEndOverride offers to end the highest override layer that is not a block.
func (k *keyInspector) offerEndOverride() {
	layers := overrideLayers(k.override)
	i := slices.IndexFunc(layers, func(layer fields) bool { return !isBlock(layer) })
	if i < 0 || k.isOverrideInherited() {
		return
	}
	after := k.currentState()
	after.layers = slices.Delete(after.layers, i, i+1)
	k.Actions = append(k.Actions, k.markIfRemedy(Action{
		ID: "end", Label: "End the override", Command: "stint override " + shellQuoteKey(k.id) + " --end" + k.keepBlockFlag(),
		Effect: "Ends the override (" + describeOverride(k.policyLimit, layers[i]) + "). Then " + k.describeRemainingLayers(layers[i+1:]) + "." + k.blockRemainsNote(),
		do:     func(ctx context.Context, s Server) error { return k.endOverride(ctx, s, true) },
	}, after))
}

func (k *keyInspector) offerRaise() {
	if k.isPrepaid() || (k.blocked && k.isOverrideInherited()) { // a prepaid key needs a grant, and a raise does not lift a block
		return
	}
	factor, suffices := k.chooseRaiseFactor()
	word := fmt.Sprint("x", factor)
	each, more, also := "this key alone", k.spec.loweredBy(k.Granted).multipliedBy(factor).describe(), k.blockRemainsNote()
	if k.isMultiCallerNetwork() {
		each = "each caller in this network"
	}
	switch changes := msUntilLimitChange(k.override); {
	case k.hasTemporaryFactor(factor):
		more = "the tenfold limit that it has already"
	case k.TierUnknown, changes > 0 && changes < 12*hourMs:
		more = formatNumber(factor) + " times its limit"
	case also == "" && suffices && !k.deniedByLoans:
		also = " It keeps its usage, and may go on immediately."
	}
	raise := Action{
		ID: "raise", Label: "Raise …", Limit: word, Effect: fmt.Sprintf("Gives %s %s, for 12 hours.%s", each, more, also),
		Command: "stint override " + shellQuoteKey(k.id) + " " + word + " --for 12h" + k.keepBlockFlag(), do: k.newOverrideAction(word, "12h"),
	}
	if suffices {
		raise = k.markIfRemedy(raise, k.stateAfterRaise(word))
	}
	k.Actions = append(k.Actions, raise)
}

// chooseRaiseFactor returns the lowest of the factors 10, 100 and 1000 that lets a denied key pass. If it finds
// none, it returns 10 and false.
func (k *keyInspector) chooseRaiseFactor() (factor int64, suffices bool) {
	// Do not promise that a raise helps if an exemption or a network's block lies beneath the key's limit override.
	// The server rejects a raise that would outlast such an override.
	mayBeRejected := isBlock(findDecidingLayer(k.outerLayers)) || slices.ContainsFunc(slices.Concat(overrideLayers(k.override), k.outerLayers), isExemption)
	if k.Allowed || mayBeRejected {
		return 10, false
	}
	for _, n := range []int64{10, 100, 1000} {
		if !k.hasTemporaryFactor(n) && k.wouldAllow(k.stateAfterRaise(fmt.Sprint("x", n)), k.verdict.tier) {
			return n, true
		}
	}
	return 10, false
}

// hasTemporaryFactor reports whether the key already has a temporary raise by the factor n, so that repeating the
// raise would only extend it. Under a policy without tiers, the server stores the multiplied limit instead of the
// factor.
func (k *keyInspector) hasTemporaryFactor(n int64) bool {
	layers := slices.DeleteFunc(overrideLayers(k.override), isBlock)
	switch {
	case len(layers) == 0 || k.isOverrideInherited():
		return false
	case k.tiers == nil:
		return isTemporary(layers[0]) && k.policyLimit.withLayers(layers) == k.policyLimit.withBillingDay(k.override).withLayers(layers[1:]).multipliedBy(n)
	}
	return slices.ContainsFunc(limitingLayers(layers), func(layer fields) bool {
		return isTemporary(layer) && layer.text("override") == "x"+strconv.FormatInt(n, 10)
	})
}

func (k *keyInspector) offerExemption(who string) {
	effect := "Lets every request of " + who + " pass for an hour. They show in the statistics, but use none of the limit."
	if k.hasOwnBlock() {
		effect = "Exempts " + who + " from its limit for an hour. The block stays, and denies every request until it ends."
	} else if k.blocked {
		effect += " The block of " + Escape(k.overrideKey) + " stays for all others."
	}
	for _, layer := range overrideLayers(k.override) {
		if isTemporary(layer) && isAbsoluteLimit(layer) && layer.number("override_ms") <= hourMs && !k.isOverrideInherited() {
			effect += " It replaces the temporary limit (" + describeOverride(k.policyLimit, layer) + "), which would end sooner."
		}
	}
	left, _ := layersRemainingAfter(k.override, hourMs)
	if limiting := limitingLayers(left); len(limiting) > 0 {
		effect += " Afterwards its override applies again: " + describeOverride(k.policyLimit, limiting[0]) + "."
	}
	k.Actions = append(k.Actions, Action{
		ID: "exempt", Label: "Exempt for 1 h", Effect: effect, Remedy: !k.Allowed && !k.hasOwnBlock(),
		Command: "stint override " + shellQuoteKey(k.id) + " open --for 1h" + k.keepBlockFlag(), do: k.newOverrideAction("OPEN", "1h"),
	})
}

// Raise runs the "raise" action with a custom limit and duration. The new limit is a factor, an addition or an
// absolute limit, written as in Rule.Words. An empty period means no expiry.
func (k *Key) Raise(ctx context.Context, s Server, to, period string) error {
	if !slices.ContainsFunc(k.Actions, func(a Action) bool { return a.ID == "raise" }) {
		return ErrAction
	}
	if strings.IndexAny(to, "0123456789xX+") != 0 { // rejects OPEN, BLOCK and DAY
		return fmt.Errorf("invalid limit %.40q: want a factor like x3, an addition like +500, or the new limit", to)
	}
	return k.inspector.applyOverride(ctx, s, Rule{Words: []string{to}, For: period, KeepBlock: true})
}

// overrideArgs returns the limit as args of OVERRIDE SET. It omits the billing day, and also the time zone if the
// key has its own billing day, because the server preserves both.
func (s limitSpec) overrideArgs() []string {
	args := append([]string{s.first}, strings.Fields(s.second)...)
	if s.zone != "" && !s.ownDay {
		args = append(args, "TZ", s.zone)
	}
	return args
}

// expandOverrideArgs expands an operator's shorthand into args of OVERRIDE SET: "exempt" becomes OPEN, and a lone
// number takes the remaining args from s. Validation is left to the server.
func (s limitSpec) expandOverrideArgs(given []string) []string {
	given = strings.Fields(strings.Join(given, " "))
	if len(given) != 1 {
		return given
	}
	word := strings.ToLower(given[0])
	if word == "exempt" {
		return []string{"OPEN"}
	}
	if _, err := strconv.ParseUint(word, 10, 63); err == nil {
		s.first = word
		return s.overrideArgs()
	}
	return given
}
