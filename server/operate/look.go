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

// look gathers what is said about one key.
type look struct {
	*Key
	target
	question // of the counter that is described

	typed    string   // the key as it was given
	counters []string // whose refusals are the target's
	partial  bool     // the scan for counters was cut short
	under    string   // the key of the override that applies, empty if none does
	blocked  bool     // that override is a block, also in shadow mode
	override fields   // the reply of INSPECT, with the fields of that override

	stored      fields   // the reply of INSPECT as it came
	outerLayers []fields // of a denied key: the overrides of the networks around under, the smallest first

	confirmReset func() error // see Key.ConfirmQuotaReset

	byAddress bool    // that override is one of the caller's address, of which INSPECT of the counter does not know
	verdict   verdict // of a request now

	policy fields // the reply of POLICY GET, empty if there is no such policy
	own    spec   // the policy's limit
	debt   int64  // units that were charged beyond the limit
	owed   int64  // those of them that a grant would pay first
	runs   []refusals
	asked  int  // as many are in runs at most
	seen   bool // it was asked for lately, though it holds nothing and was not refused

	grantsPaused bool // by a temporary override with a shorter period

	borrowed bool // one of the counters has loans
	onLoan   bool // the limit refuses, and would not if all loans were returned
}

// refusals are those of one minute for one reason.
type refusals struct {
	minute, count int64 // unix seconds; how many
	reason        string
	wait          int64 // ms, told last; below 0: never
	balance       bool  // see hasBalance
}

// Look says all there is to say of a key, written as Escape does. Of a key that holds nothing under no policy, and
// was not asked for lately, only Key is set. After the name of a policy or rule, an address, a network or a value that
// rules count by can stand for the key: see Key.Counters.
func Look(ctx context.Context, s Server, key string) (*Key, error) { return lookAt(ctx, s, key, true) }

// Glance is Look without Events, for which every node of a cluster has to be asked.
func Glance(ctx context.Context, s Server, key string) (*Key, error) {
	return lookAt(ctx, s, key, false)
}

func lookAt(ctx context.Context, s Server, key string, events bool) (*Key, error) {
	t, err := resolve(ctx, s, Unescape(key))
	if err != nil {
		return nil, err
	}
	k := &look{Key: &Key{Key: Escape(t.id), Events: []Event{}, Actions: []Action{}}, target: t, typed: Unescape(key)}
	k.look = k
	if err := k.choose(ctx, s, events); err != nil {
		return nil, err
	}
	if name, rest, _ := strings.Cut(t.id, ":"); t.twin != "" {
		k.warn("A rule or Envoy domain is named %s too, and has its own counters and overrides: for that one, write %s", Escape(name), shell(t.twin+":"+rest))
	}
	commands := [][]string{{"TIME"}, {"TYPE", k.key}, {"PTTL", k.key}, {"INSPECT", k.key}}
	if t.name != "" {
		commands = append(commands, t.describe(k.key))
	}
	described := len(commands)
	if events {
		commands = append(commands, k.refusalsCommands(lookCount)...)
	}
	first, err := ask(ctx, s, commands...)
	if err != nil {
		return nil, err
	}
	if first[1].Kind == '-' {
		return nil, Error(first[1].Text)
	}
	k.TimeMs = moment(first[0])
	k.Type = first[1].Text
	if fieldsOf(first[3]).text("kind") == "calendar" { // only INSPECT shows a saved count to which the key has returned
		k.Type = "calendar"
	}
	if k.Type == "none" {
		k.Type = ""
	}
	if t.name != "" && len(first[4].Items) > 0 {
		k.Policy, k.policy = t.name, fieldsOf(first[4])
		k.own = specOf(k.policy.text("algorithm"), k.policy)
	}
	if events {
		k.readRefusals(first[described:], lookCount) // the rest of a look is of use if they are errors
		if k.Type == "" && len(k.Events) == 0 {
			k.seen, err = busy(ctx, s, k.counters...)
			if err != nil {
				return nil, err
			}
		}
	}
	if k.Type != "" && kinds[k.Type] == "" {
		return k.Key, k.value(ctx, s, integer(first[2]))
	}
	if k.Policy == "" && k.Type == "" {
		if k.Known() {
			k.Allowed, k.Reason, k.Why = true, "ok", "It has used nothing of its limit, which is in the callers' requests."
		}
		return k.Key, nil
	}
	if err := k.decide(ctx, s, first[3]); err != nil {
		return nil, err
	}
	if events && k.hasBalance() { // only now is that known
		k.readRefusals(first[described:], lookCount)
	}
	if err := k.readPeriods(ctx, s); err != nil {
		return nil, err
	}
	if err := k.readOuterLayers(ctx, s); err != nil {
		return nil, err
	}
	k.Shadow = k.Reason == "shadow"
	k.explain()
	k.actions()
	k.mentionLoans()
	if k.Policy != "" {
		k.warnOfUnknownTier()
		k.warnOfReach()
		k.warnOfShorterPeriod()
		k.warnOfLimit()
	}
	return k.Key, nil
}

// refusalsCommands ask for the refusals of all counters, for at most so many minutes.
func (k *look) refusalsCommands(asked int) (commands [][]string) {
	for _, key := range k.counters {
		commands = append(commands, []string{"REFUSALS", key, "COUNT", strconv.Itoa(asked)})
	}
	return commands
}

// readRefusals reads the replies to refusalsCommands.
func (k *look) readRefusals(replies []resp.Reply, asked int) {
	k.Since, k.asked, k.Events, k.runs, k.Missing = 0, asked, []Event{}, nil, nil
	for _, r := range replies {
		k.Since = max(k.Since, integer(at(r, 0))*1000)
		for _, node := range at(r, 2).Items {
			k.Missing = append(k.Missing, Escape(node.Text))
		}
		for _, item := range at(r, 1).Items {
			f := fieldsOf(item)
			k.runs = append(k.runs, refusals{f.number("minute"), f.number("refused"), f.text("reason"), f.number("wait_ms"), k.hasBalance()})
		}
	}
	if k.wide() && len(k.runs) == 0 {
		k.Since = 0 // refusals are kept by key, so the network's callers may have some
	}
	slices.SortStableFunc(k.runs, func(a, b refusals) int { return cmp.Compare(b.minute, a.minute) })
	k.runs, k.Missing = k.runs[:min(len(k.runs), asked)], distinct(k.Missing)
	for _, run := range k.runs {
		k.Events = append(k.Events, Event{TimeMs: run.minute * 1000, Text: run.text(), Bad: run.reason != "quota" && run.reason != "shadow", Refused: run.count, Reason: run.reason})
	}
}

// value describes a key that holds a value of Redis: a limiter library has its own idea of a limit.
func (k *look) value(ctx context.Context, s Server, ttl int64) error {
	size := map[string][]string{"string": {"GETRANGE", k.key, "0", "31"}, "hash": {"HLEN", k.key}, "list": {"LLEN", k.key}, "set": {"SCARD", k.key}, "zset": {"ZCARD", k.key}}[k.Type]
	if size == nil {
		size = []string{"TYPE", k.key}
	}
	replies, err := ask(ctx, s, size)
	if err != nil {
		return err
	}
	n, err := strconv.ParseInt(replies[0].Text, 10, 64)
	what := "a value that a program keeps here as in Redis"
	switch {
	case err != nil:
	case k.Type == "string":
		what = "a counter that a program keeps here as in Redis. It is at " + number(n)
	case k.Type == "zset":
		what = "a sorted set that a program keeps here as in Redis, often one entry for each request. It has " + number(n)
	default:
		what = "a " + k.Type + " that a program keeps here as in Redis. It has " + number(n) + " elements"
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
		Command: "stint unblock " + shell(k.key), do: k.resetStep,
	}}
	return nil
}

// decide finds out whether a request would pass now, and when. state is the reply of INSPECT.
func (k *look) decide(ctx context.Context, s Server, state resp.Reply) (err error) {
	if state.Kind == '-' {
		return Error(state.Text)
	}
	k.held = fieldsOf(state)
	k.stored = fieldsOf(state)
	if k.Policy != "" {
		verdicts, nowMs, err := k.peekAll(ctx, s, []string{k.key}, []fields{k.held})
		if err != nil {
			return err
		}
		k.verdict, k.TimeMs = verdicts[0], nowMs
		if k.verdict.Kind == '-' {
			return Error(k.verdict.Text)
		}
	}
	decision := k.verdict.Reply
	if err := k.inherit(ctx, s, k.verdict.reason()); err != nil {
		return err
	}
	inspected := k.held
	if k.Type == "" {
		k.held = fields{}
	}
	k.spec = specOf(kinds[k.Type], k.held)
	if k.Policy != "" {
		k.override = inspected
		k.readLimit()
	}
	k.scale = k.policy.number("scale") % 100
	k.admit, k.renewed = scaled(k.spec.limit(), k.scale), scaled(k.allowance()+k.carriedOver(), k.scale)
	k.Algorithm, k.Limit = k.spec.algorithm, k.admit
	k.Rate, k.PeriodMs = k.spec.slowed(k.scale).rate()
	if k.PeriodMs == 0 {
		k.Period, k.BillingDay = k.spec.second, k.spec.billingDay()
	}
	if k.Period != "" && len(k.held) > 0 && (k.verdict.reason() == "ok" || k.verdict.spent()) {
		// An exception may count in other windows than the policy, which INSPECT tells of.
		used := k.admit - integer(at(decision, 2))
		if used != k.charged() {
			k.held["used"] = resp.Reply{Kind: ':', Text: strconv.FormatInt(used, 10)}
			k.recounted = true
		}
		k.held["reset_ms"] = at(decision, 4)
	}
	k.askedMs = k.TimeMs
	points := k.converting(kinds[k.Type], decision, k.tiers != nil)
	if points == nil {
		if points, err = k.forecast(ctx, s); err != nil {
			return err
		}
	}
	// Waits count from when the server was asked. Counted from after that, their ends are a little late, and a request
	// then passes.
	k.TimeMs = k.askedMs
	most := k.held.number("limit")
	if k.Policy != "" && (k.spec.window() > 0 || k.spec.lifetime()) { // a window keeps its count under another limit, which it may not have met yet
		most = k.admit
	}
	k.debt = max(0, k.charged()-k.held.number("lent")-most)
	k.owed = k.debt
	k.Remaining, k.Allowed, k.Reason = points[0].Left, points[0].Left > 0, "ok"
	if k.Policy != "" {
		k.Allowed, k.Reason = integer(at(decision, 0)) > 0, k.verdict.reason()
	} else if !k.Allowed {
		k.Reason = "quota"
	}
	free := k.held.number("remaining")
	if k.Policy != "" {
		free = integer(at(decision, 2)) // under the limit of now, which the key may not have met yet
	}
	k.readLoans(free)
	k.hold(slices.Clone(points), inspected)
	if err := k.findEndOfDenial(ctx, s, points); err != nil {
		return err
	}
	for _, h := range k.held["holders"].Items {
		k.Holders = append(k.Holders, Holder{Escape(at(h, 0).Text), integer(at(h, 1)), k.TimeMs + integer(at(h, 2))})
	}
	return nil
}

// inherit puts the override that applies into k.held. INSPECT of a counter does not know the caller's address,
// whose override applies if the counter has none but a billing day, or if it is the block that has decided. reason is that of LIMIT.
func (k *look) inherit(ctx context.Context, s Server, reason string) error {
	key := k.key
	if address := k.name + ":" + spell(k.from); k.from.IsValid() && !k.legacy && address != key {
		states, err := inspect(ctx, s, []string{address})
		if err != nil {
			return err
		}
		f := states[0]
		overruled := reason == "blocked" && k.held.text("override") != "BLOCK"
		if f.text("override") != "" && (!hasOwnOverride(k.held) || onlyDay(k.held) || overruled) {
			key, k.byAddress = address, true
			for _, name := range []string{"override", "override_ms", "override_key", "note", "layers"} {
				k.held[name] = f[name]
			}
		}
	}
	if override := k.held.text("override"); override != "" {
		k.under, k.blocked = cmp.Or(k.held.text("override_key"), key), override == "BLOCK"
	}
	return nil
}

// hold makes the forecast of the key from that of its limit: a ban and an exception come first.
func (k *look) hold(points []Point, inspected fields) {
	ends, banned := inspected.number("override_ms"), k.bannedMs(inspected)
	if inspected.text("override") != "" {
		k.Layers = describeLayers(k.own, inspected, k.TimeMs)
		k.Inherited = k.inherited()
		k.Exception = &Exception{Key: Escape(k.under), Text: exceptionText(k.own, inspected), Note: Escape(inspected.text("note"))}
		if ends > 0 {
			k.Exception.UntilMs = k.TimeMs + ends
		}
		if !k.Inherited && !onlyDay(inspected) {
			k.Restore = k.restoreCommand()
		}
		if changes := limitChangesIn(inspected); changes > 0 && points[len(points)-1].InMs > changes {
			points = k.until(points, changes)
		}
	}
	if banned > 0 {
		points = k.replace(points, banned, 0, "ban ends")
	}
	left := k.admit
	if k.Reason == "blocked" {
		left, ends = 0, endOfBlocks(inspected, 0)
	}
	switch {
	case k.Reason != "blocked" && k.Reason != "exempt":
	case ends <= 0:
		points = []Point{{Left: left, Label: "now"}}
	case endOfBlocks(inspected, ends) != ends: // the exemption covers a block
		points = k.replace([]Point{{}}, ends, left, "blocked again")
	default:
		points = k.replace(points, ends, left, "override ends")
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
		if i > 0 && i == len(points)-1 && p.Left == k.renewed && k.allowance() > 0 {
			p.Label = strings.TrimPrefix(strings.TrimPrefix(p.Label, "it passes")+", full again", ", ")
		}
	}
	if last := points[len(points)-1]; !k.Allowed && !passes && last.InMs > 0 && !k.isPrepaid() {
		k.UntilMs = k.TimeMs + last.InMs // another limit holds then: see findEndOfDenial
	}
	k.Forecast = points
}

// bannedMs is for how long the key's ban still denies it.
func (k *look) bannedMs(inspected fields) int64 {
	if k.policy.text("ban") == "no" { // the policy does not ban any more
		return 0
	}
	return inspected.number("banned_ms")
}

// exceptionText says what an operator has set for a key under s. f has the fields of the override.
func exceptionText(s spec, f fields) string {
	switch text := f.text("override"); {
	case text == "OPEN":
		return "always allowed"
	case text == "BLOCK":
		return "blocked"
	case isRaise(f):
		sign, n := parseRaise(text)
		if sign == 'x' {
			return number(n) + " times its limit"
		}
		return number(n) + " on top of its limit"
	case onlyDay(f):
		return strings.Replace("billing day"+strings.TrimPrefix(text, "DAY"), " TZ ", " in ", 1)
	case strings.Contains(text, " ") && s.algorithm != "":
		return s.overriddenBy(f).text()
	default:
		return "limit " + text
	}
}

// limitMs turns a period as commands have it into ms.
func limitMs(word string) int64 {
	ns, _ := limit.ParsePeriod([]byte(word))
	return ns / 1_000_000
}
