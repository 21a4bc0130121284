package operate

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/resp"
)

// keyInspector gathers what is said about one key.
type keyInspector struct {
	*Key
	target
	forecaster // of the counter that is described

	typed          string   // the key as it was given
	counters       []string // whose refusals are the target's
	scanIncomplete bool     // the scan for counters was cut short
	overrideKey    string   // the key of the override that applies, empty if none does
	blocked        bool     // that override is a block, also in shadow mode
	override       fields   // the reply of INSPECT, with the fields of that override

	stored      fields   // the reply of INSPECT as it came
	outerLayers []fields // of a denied key: the overrides of the networks around under, the smallest first

	confirmReset func() error // see Key.ConfirmQuotaReset

	byAddress bool       // that override is one of the caller's address, of which INSPECT of the counter does not know
	verdict   peekResult // of a request now

	policy          fields    // the reply of POLICY GET, empty if there is no such policy
	policyLimit     limitSpec // the policy's limit
	debt            int64     // units that were charged beyond the limit
	owed            int64     // those of them that a grant would pay first
	denials         []denialMinute
	maxDenials      int  // as many are in runs at most
	recentlyChecked bool // it was asked for lately, though it holds nothing and was not refused

	grantsPaused bool // by a temporary override with a shorter period

	borrowed      bool // one of the counters has loans
	deniedByLoans bool // the limit refuses, and would not if all loans were returned
}

// denialMinute are those of one minute for one reason.
type denialMinute struct {
	minute, count int64 // unix seconds; how many
	reason        string
	wait          int64 // ms, told last; below 0: never
	balance       bool  // see hasBalance
}

// Look says all there is to say of a key, written as Escape does. Of a key that holds nothing under no policy, and
// was not asked for lately, only Key is set. After the name of a policy or rule, an address, a network or a value that
// rules count by can stand for the key: see Key.Counters.
func Look(ctx context.Context, s Server, key string) (*Key, error) {
	return describeKey(ctx, s, key, true)
}

// Glance is Look without Events, for which every node of a cluster has to be asked.
func Glance(ctx context.Context, s Server, key string) (*Key, error) {
	return describeKey(ctx, s, key, false)
}

func describeKey(ctx context.Context, s Server, key string, withEvents bool) (*Key, error) {
	t, err := resolveTarget(ctx, s, Unescape(key))
	if err != nil {
		return nil, err
	}
	k := &keyInspector{Key: &Key{Key: Escape(t.id), Events: []Event{}, Actions: []Action{}}, target: t, typed: Unescape(key)}
	k.inspector = k
	if err := k.chooseCounter(ctx, s, withEvents); err != nil {
		return nil, err
	}
	if name, rest, _ := strings.Cut(t.id, ":"); t.sameNameRule != "" {
		k.warn("A rule or Envoy domain is named %s too, and has its own counters and overrides: for that one, write %s", Escape(name), shellQuoteKey(t.sameNameRule+":"+rest))
	}
	commands := [][]string{{"TIME"}, {"TYPE", k.key}, {"PTTL", k.key}, {"INSPECT", k.key}}
	if t.name != "" {
		commands = append(commands, t.getLimitCommand(k.key))
	}
	described := len(commands)
	if withEvents {
		commands = append(commands, k.denialHistoryCommands(lookMinutes)...)
	}
	first, err := sendCommands(ctx, s, commands...)
	if err != nil {
		return nil, err
	}
	if first[1].Kind == '-' {
		return nil, Error(first[1].Text)
	}
	k.TimeMs = parseTimeMs(first[0])
	k.Type = first[1].Text
	if parseFields(first[3]).text("kind") == "calendar" { // only INSPECT shows a saved count to which the key has returned
		k.Type = "calendar"
	}
	if k.Type == "none" {
		k.Type = ""
	}
	if t.name != "" && len(first[4].Items) > 0 {
		k.Policy, k.policy = t.name, parseFields(first[4])
		k.policyLimit = parseLimitSpec(k.policy.text("algorithm"), k.policy)
	}
	if withEvents {
		k.parseDenialHistory(first[described:], lookMinutes) // the rest of a look is of use if they are errors
		if k.Type == "" && len(k.Events) == 0 {
			k.recentlyChecked, err = isAnyKeyBusy(ctx, s, k.counters...)
			if err != nil {
				return nil, err
			}
		}
	}
	if k.Type != "" && algorithmByType[k.Type] == "" {
		return k.Key, k.describeRedisValue(ctx, s, replyInt(first[2]))
	}
	if k.Policy == "" && k.Type == "" {
		if k.Known() {
			k.Allowed, k.Reason, k.Why = true, "ok", "It has used nothing of its limit, which is in the callers' requests."
		}
		return k.Key, nil
	}
	if err := k.evaluateLimit(ctx, s, first[3]); err != nil {
		return nil, err
	}
	if withEvents && k.hasBalance() { // only now is that known
		k.parseDenialHistory(first[described:], lookMinutes)
	}
	if err := k.readBillingPeriods(ctx, s); err != nil {
		return nil, err
	}
	if err := k.readSupernetOverrides(ctx, s); err != nil {
		return nil, err
	}
	k.Shadow = k.Reason == "shadow"
	k.explainDecision()
	k.offerActions()
	k.addLoanNotes()
	if k.Policy != "" {
		k.warnOfUnknownTier()
		k.warnOfOverrideScope()
		k.warnOfShorterPeriod()
		k.addLimitLintWarning()
	}
	return k.Key, nil
}

// denialHistoryCommands ask for the refusals of all counters, for at most so many minutes.
func (k *keyInspector) denialHistoryCommands(maxMinutes int) (commands [][]string) {
	for _, key := range k.counters {
		commands = append(commands, []string{"REFUSALS", key, "COUNT", strconv.Itoa(maxMinutes)})
	}
	return commands
}

// parseDenialHistory reads the replies to denialHistoryCommands.
func (k *keyInspector) parseDenialHistory(replies []resp.Reply, maxMinutes int) {
	k.Since, k.maxDenials, k.Events, k.denials, k.Missing = 0, maxMinutes, []Event{}, nil, nil
	for _, r := range replies {
		k.Since = max(k.Since, replyInt(itemAt(r, 0))*1000)
		for _, node := range itemAt(r, 2).Items {
			k.Missing = append(k.Missing, Escape(node.Text))
		}
		for _, item := range itemAt(r, 1).Items {
			f := parseFields(item)
			k.denials = append(k.denials, denialMinute{f.number("minute"), f.number("refused"), f.text("reason"), f.number("wait_ms"), k.hasBalance()})
		}
	}
	if k.isMultiCallerNetwork() && len(k.denials) == 0 {
		k.Since = 0 // refusals are kept by key, so the network's callers may have some
	}
	slices.SortStableFunc(k.denials, func(a, b denialMinute) int { return cmp.Compare(b.minute, a.minute) })
	k.denials, k.Missing = k.denials[:min(len(k.denials), maxMinutes)], distinct(k.Missing)
	for _, run := range k.denials {
		k.Events = append(k.Events, Event{TimeMs: run.minute * 1000, Text: run.describe(), Bad: run.reason != "quota" && run.reason != "shadow", Refused: run.count, Reason: run.reason})
	}
}

// describeRedisValue describes a key that holds a value of Redis: a limiter library has its own idea of a limit.
func (k *keyInspector) describeRedisValue(ctx context.Context, s Server, ttl int64) error {
	size := map[string][]string{"string": {"GETRANGE", k.key, "0", "31"}, "hash": {"HLEN", k.key}, "list": {"LLEN", k.key}, "set": {"SCARD", k.key}, "zset": {"ZCARD", k.key}}[k.Type]
	if size == nil {
		size = []string{"TYPE", k.key}
	}
	replies, err := sendCommands(ctx, s, size)
	if err != nil {
		return err
	}
	n, err := strconv.ParseInt(replies[0].Text, 10, 64)
	what := "a value that a program keeps here as in Redis"
	switch {
	case err != nil:
	case k.Type == "string":
		what = "a counter that a program keeps here as in Redis. It is at " + formatNumber(n)
	case k.Type == "zset":
		what = "a sorted set that a program keeps here as in Redis, often one entry for each request. It has " + formatNumber(n)
	default:
		what = "a " + k.Type + " that a program keeps here as in Redis. It has " + formatNumber(n) + " elements"
	}
	k.Allowed, k.Why = true, "This is "+what+". stint does not know which limit it belongs to."
	if ttl >= 0 {
		k.UntilMs = k.TimeMs + ttl
		k.Why += " It expires in " + Span(ttl) + "."
	} else {
		k.Why += " It does not expire."
	}
	k.Actions = []Action{{
		ID: "reset", Label: "Delete", Effect: "Deletes the value, so that the application starts counting from zero.",
		Command: "stint unblock " + shellQuoteKey(k.key), do: k.runReset,
	}}
	return nil
}

// evaluateLimit finds out whether a request would pass now, and when. state is the reply of INSPECT.
func (k *keyInspector) evaluateLimit(ctx context.Context, s Server, state resp.Reply) (err error) {
	if state.Kind == '-' {
		return Error(state.Text)
	}
	k.state = parseFields(state)
	k.stored = parseFields(state)
	if k.Policy != "" {
		verdicts, nowMs, err := k.peekAll(ctx, s, []string{k.key}, []fields{k.state})
		if err != nil {
			return err
		}
		k.verdict, k.TimeMs = verdicts[0], nowMs
		if k.verdict.Kind == '-' {
			return Error(k.verdict.Text)
		}
	}
	decision := k.verdict.Reply
	if err := k.resolveInheritedOverride(ctx, s, k.verdict.reason()); err != nil {
		return err
	}
	inspected := k.state
	if k.Type == "" {
		k.state = fields{}
	}
	k.spec = parseLimitSpec(algorithmByType[k.Type], k.state)
	if k.Policy != "" {
		k.override = inspected
		k.computeEffectiveLimit()
	}
	k.scale = k.policy.number("scale") % 100
	k.scaledLimit, k.nextPeriodLimit = scaleLimit(k.spec.limit(), k.scale), scaleLimit(k.allowance()+k.carriedOverUnits(), k.scale)
	k.Algorithm, k.Limit = k.spec.algorithm, k.scaledLimit
	k.Rate, k.PeriodMs = k.spec.withScaledRate(k.scale).rate()
	if k.PeriodMs == 0 {
		k.Period, k.BillingDay = k.spec.second, k.spec.billingDay()
	}
	if k.Period != "" && len(k.state) > 0 && (k.verdict.reason() == "ok" || k.verdict.isOverLimit()) {
		// An exception may count in other windows than the policy, which INSPECT tells of.
		used := k.scaledLimit - replyInt(itemAt(decision, 2))
		if used != k.chargedUnits() {
			k.state["used"] = resp.Reply{Kind: ':', Text: strconv.FormatInt(used, 10)}
			k.recounted = true
		}
		k.state["reset_ms"] = itemAt(decision, 4)
	}
	k.askedMs = k.TimeMs
	points := k.forecastAfterConversion(algorithmByType[k.Type], decision, k.tiers != nil)
	if points == nil {
		if points, err = k.forecastRefill(ctx, s); err != nil {
			return err
		}
	}
	// Waits count from when the server was asked. Counted from after that, their ends are a little late, and a request
	// then passes.
	k.TimeMs = k.askedMs
	maxUnits := k.state.number("limit")
	if k.Policy != "" && (k.spec.windowNs() > 0 || k.spec.isLifetime()) { // a window keeps its count under another limit, which it may not have met yet
		maxUnits = k.scaledLimit
	}
	k.debt = max(0, k.chargedUnits()-k.state.number("lent")-maxUnits)
	k.owed = k.debt
	k.Remaining, k.Allowed, k.Reason = points[0].Left, points[0].Left > 0, "ok"
	if k.Policy != "" {
		k.Allowed, k.Reason = replyInt(itemAt(decision, 0)) > 0, k.verdict.reason()
	} else if !k.Allowed {
		k.Reason = "quota"
	}
	free := k.state.number("remaining")
	if k.Policy != "" {
		free = replyInt(itemAt(decision, 2)) // under the limit of now, which the key may not have met yet
	}
	k.readLoans(free)
	k.applyBanAndOverrides(slices.Clone(points), inspected)
	if err := k.findEndOfDenial(ctx, s, points); err != nil {
		return err
	}
	for _, h := range k.state["holders"].Items {
		k.Holders = append(k.Holders, Holder{Escape(itemAt(h, 0).Text), replyInt(itemAt(h, 1)), k.TimeMs + replyInt(itemAt(h, 2))})
	}
	return nil
}

// resolveInheritedOverride puts the override that applies into k.held. INSPECT of a counter does not know the caller's address,
// whose override applies if the counter has none but a billing day, or if it is the block that has decided. reason is that of LIMIT.
func (k *keyInspector) resolveInheritedOverride(ctx context.Context, s Server, reason string) error {
	key := k.key
	if address := k.name + ":" + formatNetwork(k.from); k.from.IsValid() && !k.legacy && address != key {
		states, err := inspectKeys(ctx, s, []string{address})
		if err != nil {
			return err
		}
		f := states[0]
		overruled := reason == "blocked" && k.state.text("override") != "BLOCK"
		if f.text("override") != "" && (!hasOwnOverride(k.state) || isBillingDayOnly(k.state) || overruled) {
			key, k.byAddress = address, true
			for _, name := range []string{"override", "override_ms", "override_key", "note", "layers"} {
				k.state[name] = f[name]
			}
		}
	}
	if override := k.state.text("override"); override != "" {
		k.overrideKey, k.blocked = cmp.Or(k.state.text("override_key"), key), override == "BLOCK"
	}
	return nil
}

// applyBanAndOverrides makes the forecast of the key from that of its limit: a ban and an exception come first.
func (k *keyInspector) applyBanAndOverrides(points []Point, inspected fields) {
	ends, banned := inspected.number("override_ms"), k.remainingBanMs(inspected)
	if inspected.text("override") != "" {
		k.Layers = describeLayers(k.policyLimit, inspected, k.TimeMs)
		k.Inherited = k.isOverrideInherited()
		k.Exception = &Exception{Key: Escape(k.overrideKey), Text: describeOverride(k.policyLimit, inspected), Note: Escape(inspected.text("note"))}
		if ends > 0 {
			k.Exception.UntilMs = k.TimeMs + ends
		}
		if !k.Inherited && !isBillingDayOnly(inspected) {
			k.Restore = k.restoreOverrideCommand()
		}
		if changes := msUntilLimitChange(inspected); changes > 0 && points[len(points)-1].InMs > changes {
			points = k.truncateForecast(points, changes)
		}
	}
	if banned > 0 {
		points = k.replaceForecastStart(points, banned, 0, "ban ends")
	}
	left := k.scaledLimit
	if k.Reason == "blocked" {
		left, ends = 0, msUntilUnblocked(inspected, 0)
	}
	switch {
	case k.Reason != "blocked" && k.Reason != "exempt":
	case ends <= 0:
		points = []Point{{Left: left, Label: "now"}}
	case msUntilUnblocked(inspected, ends) != ends: // the exemption covers a block
		points = k.replaceForecastStart([]Point{{}}, ends, left, "blocked again")
	default:
		points = k.replaceForecastStart(points, ends, left, "override ends")
	}
	k.Remaining = points[0].Left
	passes := false
	for i := range points {
		p := &points[i]
		if p.Left > 0 && !passes {
			passes = true
			if i > 0 && !k.Allowed {
				k.UntilMs = k.TimeMs + p.InMs
				p.Label = cmp.Or(p.Label, "it passes")
			}
		}
		if i > 0 && i == len(points)-1 && p.Left == k.nextPeriodLimit && k.allowance() > 0 {
			p.Label = strings.TrimPrefix(strings.TrimPrefix(p.Label, "it passes")+", full again", ", ")
		}
	}
	if last := points[len(points)-1]; !k.Allowed && !passes && last.InMs > 0 && !k.isPrepaid() {
		k.UntilMs = k.TimeMs + last.InMs // another limit holds then: see findEndOfDenial
	}
	k.Forecast = points
}

// remainingBanMs is for how long the key's ban still denies it.
func (k *keyInspector) remainingBanMs(inspected fields) int64 {
	if k.policy.text("ban") == "no" { // the policy does not ban any more
		return 0
	}
	return inspected.number("banned_ms")
}

// describeOverride says what an operator has set for a key under s. f has the fields of the override.
func describeOverride(s limitSpec, f fields) string {
	switch text := f.text("override"); {
	case text == "OPEN":
		return "always allowed"
	case text == "BLOCK":
		return "blocked"
	case isRaise(f):
		sign, n := parseRaise(text)
		if sign == 'x' {
			return formatNumber(n) + " times its limit"
		}
		return formatNumber(n) + " on top of its limit"
	case isBillingDayOnly(f):
		return strings.Replace("billing day"+strings.TrimPrefix(text, "DAY"), " TZ ", " in ", 1)
	case strings.Contains(text, " ") && s.algorithm != "":
		return s.withOverride(f).describe()
	default:
		return "limit " + text
	}
}

// parsePeriodMs turns a period as commands have it into ms.
func parsePeriodMs(word string) int64 {
	ns, _ := limit.ParsePeriod([]byte(word))
	return ns / 1_000_000
}
