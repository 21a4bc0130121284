//go:build unix

package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/engine/slot"
)

// Customers change tiers, get overrides and buy top-ups in any order. Each sends one command at a time, to any node,
// and account_test.go judges the replies.

const (
	activeCustomers = 8 // every fourth has a prepaid balance

	// idleCustomers get layers, a grant and part-spent kept units at the start and only check afterwards, so that every
	// fault meets those.
	idleCustomers = 4

	// maxUnanswered ends a customer's part in a run, because the model tries all orders of such commands.
	maxUnanswered = 4

	// maxRaises keeps a customer below the most that a key can have.
	maxRaises = 10

	// customerPause is the least between two commands under --stale-denials, and longer than a denial may be stale.
	customerPause = 300 * time.Millisecond
)

// What the customers of coveringSeeds must have seen.
const (
	tierChanged    = "a count carried into another tier"
	blockHeld      = "a block held beneath a change of the limit"
	blockLifted    = "a limit uncovered by an unblock"
	layerEnded     = "a layer uncovered by the end of another"
	layerExpired   = "a layer uncovered by time"
	blockOutlasted = "a timed block held after a shorter one"
	limitCovered   = "a temporary limit covered by a shorter one"
	factorStacked  = "a factor on top of a temporary limit or raise"
	grantRepeated  = "a grant repeated after a lost reply"
	balanceSpent   = "a prepaid balance spent"
	grantsMoved    = "grants moved with their slot"
	layersMoved    = "layers moved with their slot"
	layersSurvived = "layers and grants through a crash"
	keptMoved      = "part-spent kept units moved with their slot"
	keptSurvived   = "part-spent kept units through a crash"
	keptReset      = "kept units spent before a reset"
	boughtBelowUse = "bought units left above a lowered limit"
)

var customerEvents = []string{
	tierChanged, blockHeld, blockLifted, layerEnded, layerExpired, blockOutlasted, limitCovered, factorStacked,
	grantRepeated, balanceSpent, grantsMoved, layersMoved, layersSurvived, keptMoved, keptSurvived, keptReset, boughtBelowUse,
}

type customer struct {
	*model
	dice
	system      *system
	caller      *caller
	policy, key string
	idle        bool
	tier        string // of its checks
	grants      []operation
	raises      int
	monthsEnded int
	log         []string
	final       bool // service has resumed after the schedule
	abandoned   bool // the model no longer knows its state

	onFirstShard bool    // before any move
	beforeMove   account // the last state that is certain before slots move
	beforeCrash  account // likewise before all nodes of a shard are killed, or its leader
}

// customerPolicies returns their entries of the policies file.
func customerPolicies() string {
	const text = `  quota: {calendar-window: {limit: %d, period: month}, fail: error, tiers: {free: {}, pro: {limit: %d}}}
  prepaid: {calendar-window: {limit: 0, period: lifetime}, fail: error}
`
	return fmt.Sprintf(text, tierLimits["quota"], tierLimits["quota@pro"])
}

func (s *system) startCustomers() {
	for i := range activeCustomers + idleCustomers {
		d := newDice(s.plan.seed, 1<<48+uint64(i))
		c := &customer{model: newModel(), dice: d, system: s, policy: "quota", key: fmt.Sprint("customer", d.Uint32())}
		c.idle = i >= activeCustomers
		if i%4 == 0 && !c.idle {
			c.policy = "prepaid"
		}
		c.caller, c.tier = s.newCaller(pick(d, "app1", "app2", "roamer"), s.members()...), c.policy
		c.onFirstShard = !s.plan.sharded() || !s.plan.rebalance || c.isOnFirstShard()
		s.customers = append(s.customers, c)
		s.T.Cleanup(c.caller.close)
		s.operators.Go(c.live)
	}
}

func (c *customer) isOnFirstShard() bool {
	return c.system.slotsOfShard(1).Has(slot.Of([]byte(c.policy + ":" + c.key)))
}

// timeOfStep returns when the first step with one of these beginnings is due, or never.
func (p *plan) timeOfStep(beginnings ...string) time.Duration {
	for _, s := range p.schedule {
		if slices.ContainsFunc(beginnings, func(b string) bool { return strings.HasPrefix(s.what, b) }) {
			return s.at
		}
	}
	return never
}

// live acts throughout the run. It often buys a top-up just as a step begins, when replies get lost.
func (c *customer) live() {
	p, h := c.system.plan, c.system.history
	move, crash := p.timeOfStep("[SHARDS"), p.timeOfStep("kill all", "kill the leader")
	for h.now() < duration && !c.abandoned && len(c.unanswered) < maxUnanswered {
		now := h.now()
		wake := now + c.between(0, 600*time.Millisecond)
		i := slices.IndexFunc(p.schedule, func(s step) bool { return s.at > now && s.at < wake })
		switch {
		case c.idle && c.grants == nil:
			c.spendIntoKept()
			c.setLimit()
			c.push(layer{addition, 7, longLayer}, false)
			c.push(layer{kind: blocker}, false)
			c.topUp()
		case c.idle:
			<-time.After(wake - now + time.Second)
		case i >= 0 && c.oneIn(2):
			<-time.After(p.schedule[i].at + c.between(0, 3*time.Millisecond) - now)
			c.topUp()
		default:
			<-time.After(wake - now)
			c.act()
		}
		c.send(spend(c.tier, 1+c.Int64N(3)))
		a, certain := c.state()
		if certain && h.now() < move {
			c.beforeMove = a
		}
		if certain && h.now() < crash && crash != never {
			c.beforeCrash = a
		}
	}
}

// state returns the account if the model has no doubt about it.
func (c *customer) state() (a account, certain bool) {
	a = c.candidates[0].account
	return a, !slices.ContainsFunc(c.candidates, func(other candidate) bool { return fmt.Sprint(other.account) != fmt.Sprint(a) })
}

func (c *customer) act() {
	actions := []func(){c.topUp, c.topUp, c.repeatTopUp, c.block, c.unblock, c.unblock}
	if c.policy == "quota" {
		actions = append(actions, c.changeTier, c.changeTier, c.block, c.setLimit, c.setLimit, c.raise, c.raise, c.raise, c.endLayers, c.endLayers)
		actions = append(actions, c.spendMost, c.spendMost, c.resetKey)
	}
	pick(c.dice, actions...)()
}

// placeOrder returns a grant with a new ID.
func (c *customer) placeOrder(kind func(policy string, units int64, id string) operation, units int64) operation {
	order := kind(c.policy, units, fmt.Sprint("order", len(c.grants)))
	c.grants = append(c.grants, order)
	return order
}

// spendIntoKept has a new customer spend the allowance, and more kept units than a later top-up pays for.
func (c *customer) spendIntoKept() {
	c.insist(c.placeOrder(grantKept, 30))
	c.send(spend(c.tier, tierLimits[c.tier]+12))
}

// spendMost reaches the bought units, which small checks seldom do under a raised limit.
func (c *customer) spendMost() {
	left := c.candidates[0].decideCheck(c.tier, 1).remaining
	c.send(spend(c.tier, max(left-c.Int64N(4), 1)))
	c.send(readUsage(c.policy))
}

func (c *customer) resetKey() {
	spent := c.candidates[0].keptSpent()
	c.send(resetCount(c.policy))
	c.confirm(keptReset, func(a account) bool { return spent > 0 && a.used == 0 })
}

// topUp sends a grant until it is acknowledged, as a payment provider does.
func (c *customer) topUp() {
	order := c.placeOrder(pick(c.dice, grant, grantKept), pick[int64](c.dice, 2, 3, 5, 8, -4))
	if c.oneIn(6) {
		c.sendAndHangUp(order)
	}
	c.note(grantRepeated, c.insist(order) == "0")
}

// sendAndHangUp sends a command that the next one may overtake, as after a timeout.
func (c *customer) sendAndHangUp(o operation) {
	c.awaitTurn()
	conn := c.system.Conn(c.caller.name, pick(c.dice, c.caller.nodes...).Addr())
	defer conn.Close()
	err := conn.Send(timeout, c.wordsOf(o))
	c.log = append(c.log, fmt.Sprintf("%v: %s: not awaited, %v", c.system.history.now().Truncate(time.Millisecond), o.command, err))
	c.loseReply(o)
	<-time.After(c.between(0, 10*time.Millisecond))
}

func (c *customer) wordsOf(o operation) []string {
	return strings.Fields(strings.Replace(o.command, "KEY", c.key, 1))
}

// awaitTurn waits while the callers pause.
func (c *customer) awaitTurn() {
	<-time.After(time.Duration(c.system.lullUntil.Load()) - c.system.history.now())
}

func (c *customer) repeatTopUp() {
	if len(c.grants) > 0 {
		c.insist(pick(c.dice, c.grants...))
	}
}

func (c *customer) changeTier() {
	was := c.tier
	c.tier = pick(c.dice, "quota", "quota@free", "quota@pro", "quota@pro")
	c.confirm(tierChanged, func(a account) bool { return a.used > 0 && !a.isBlocked() && tierLimits[was] != tierLimits[c.tier] })
}

func (c *customer) block() {
	c.push(layer{kind: blocker, lasts: pick(c.dice, standingLayer, longerLayer, longLayer, briefLayer)}, false)
	if c.oneIn(4) {
		c.push(layer{kind: blocker, lasts: briefLayer}, false)
	}
}

func (c *customer) unblock() {
	reply := c.send(endBlocks(c.policy))
	if reply == "1" {
		c.confirm(blockLifted, func(a account) bool { return len(a.layers) > 0 })
	}
}

func (c *customer) setLimit() {
	l := layer{wholeLimit, 5 + c.Int64N(60), pick(c.dice, standingLayer, standingLayer, longerLayer, longerLayer, longLayer)}
	c.push(l, !c.oneIn(3))
	if l.lasts == longerLayer && !c.idle { // a shorter one covers it, unless that is the same limit
		c.push(layer{wholeLimit, l.units + c.Int64N(3), pick(c.dice, longLayer, longLayer, briefLayer)}, !c.oneIn(3))
		c.confirm(limitCovered, func(a account) bool { return a.countTemporary(wholeLimit) > 1 })
	}
}

func (c *customer) raise() {
	c.raises++
	if c.raises > maxRaises {
		return
	}
	lasts := pick(c.dice, longerLayer, longLayer, briefLayer)
	if c.oneIn(2) {
		c.push(layer{addition, 1 + c.Int64N(9), lasts}, c.oneIn(2))
		return
	}
	c.push(layer{factor, pick[int64](c.dice, 2, 2, 3), lasts}, c.oneIn(2))
	c.confirm(factorStacked, func(a account) bool {
		n := len(a.layers)
		return n > 1 && a.layers[n-1].kind == factor && a.layers[n-2].lasts != standingLayer && !a.isBlocked()
	})
}

func (c *customer) endLayers() {
	reply := c.send(pick(c.dice, endTop, endTop, endTop, endAll)(c.policy))
	if reply == "1" {
		c.confirm(layerEnded, func(a account) bool { return len(a.layers) > 0 })
	}
}

// push sets a layer, and waits for the end of a brief one.
func (c *customer) push(l layer, keepBlock bool) {
	if l.lasts == briefLayer && c.system.plan.stepsClocks() { // after a step back, time stands still
		l.lasts = longLayer
	}
	unanswered := len(c.unanswered)
	acknowledged := c.send(setLayer(c.policy, l, keepBlock)) != ""
	switch {
	case l.lasts == briefLayer && len(c.unanswered) > unanswered: // it may begin at any time, and the model has no clock
		c.abandoned = true
	case l.lasts == briefLayer && acknowledged:
		<-time.After(1200 * time.Millisecond) // with the skew of shards
		for i, old := range c.candidates {
			c.candidates[i], _ = old.after(expire)
		}
		c.confirm(layerExpired, func(a account) bool { return len(a.layers) > 0 })
		if l.isBlock() {
			c.confirm(blockOutlasted, func(a account) bool { return a.isBlocked() && a.countTemporary(blocker) > 0 })
		}
	case acknowledged && !l.isBlock():
		c.confirm(blockHeld, func(a account) bool { return a.isBlocked() })
	}
}

// confirm reads the key, and notes an event if that has shown a state of interest.
func (c *customer) confirm(event string, shows func(account) bool) {
	reply := c.send(peek(c.tier))
	a, certain := c.state()
	c.note(event, reply != "" && certain && shows(a))
}

func (c *customer) note(event string, happened bool) {
	if happened && !c.abandoned {
		c.system.history.noteBilling(event)
	}
}

// insist sends a command until it has a reply.
func (c *customer) insist(o operation) (reply string) {
	c.system.repeat(o.command+" of "+c.key, func() error {
		reply = c.send(o)
		if reply == "" && !c.abandoned {
			return errors.New(c.log[len(c.log)-1])
		}
		return nil
	})
	return reply
}

// send sends a command once, and has the model judge the reply. It returns "" if there is none.
func (c *customer) send(o operation) (reply string) {
	if c.abandoned {
		return ""
	}
	s, h := c.system, c.system.history
	if s.plan.staleDenials && strings.HasPrefix(o.command, "LIMIT") {
		<-time.After(customerPause)
	}
	c.awaitTurn()
	n, begin, words := pick(c.dice, c.caller.nodes...), h.now(), c.wordsOf(o)
	c.passMidnight()
	raw, err := c.caller.conn(n.Addr()).Do(timeout, words...)
	if c.isMidnightDue() { // the command may have been decided in either month
		c.loseReply(endMonth(c.monthsEnded))
	}
	if err == nil {
		reply, err = describeReply(words[0], raw)
	}
	if reply == "blocked" && c.mayBeOldBlock(h.now()-begin) {
		reply, err = "", errors.New("that may be no decision")
	}
	c.log = append(c.log, fmt.Sprintf("%v–%v %s: %s: %v, %v", begin.Truncate(time.Millisecond), h.now().Truncate(time.Millisecond), n.Name, o.command, raw, err))
	rejection, _ := errors.AsType[harness.ReplyError](err)
	reads := strings.HasSuffix(o.command, "PEEK") || words[0] == "USAGE"
	switch {
	case err == nil:
		mayBeResent := o.isGrant() && reply == "0" && len(s.plan.shards) > 0 && !c.final // by the node, after a failover
		if mayBeResent {
			c.loseReply(o)
		}
		want := c.observe(o, reply)
		if want != nil {
			c.abandon(offModel, fmt.Sprintf("%q, want one of %q", reply, want))
		}
		c.note(balanceSpent, c.policy == "prepaid" && strings.HasPrefix(reply, "quota") && c.candidates[0].used > 0)
		a := c.candidates[0]
		c.note(boughtBelowUse, isAllowed(reply) && a.used > a.decideCheck(c.tier, 1).limit)
	case rejection.Code() == "ERR":
		c.abandon(unexpected, err.Error())
	case harness.OutcomeOf(err) != harness.NotApplied && !reads:
		c.loseReply(o)
	}
	return reply
}

// mayBeOldBlock reports whether a denial by a block may hide a lost reply: a node that gets no decision denies by the
// blocks that it knows, also if they have been lifted since. Calm runs and the last checks have no such excuse.
func (c *customer) mayBeOldBlock(took time.Duration) bool {
	const timedOut = 400 * time.Millisecond // a little less than the decision timeout
	if c.system.plan.calm || c.final {
		return false
	}
	return took > timedOut || slices.ContainsFunc(c.reachable(), func(a candidate) bool { return !a.isBlocked() })
}

func (c *customer) abandon(broken invariant, why string) {
	c.abandoned = true
	last := c.log[max(0, len(c.log)-25):]
	c.system.history.violate(broken, "%s:%s: %s, at the end of\n\t%s", c.policy, c.key, why, strings.Join(last, "\n\t"))
}

// describeReply returns a reply in the words of the model. That of a failure mode is an error, because a node that has
// yet to learn the policies applies its own.
func describeReply(command string, reply any) (string, error) {
	switch command {
	case "LIMIT":
		_, w := rowOf(reply)
		if w.failed() {
			return "", errors.New("a failure mode has answered")
		}
		if w.reason == "repeat" {
			return "", errors.New("the node has lost the first reply")
		}
		return describeCheck(w), nil
	case "SETTLE", "DEL":
		return anyReply, nil
	case "USAGE":
		const used, granted, overage, kept = 3, 7, 8, 10
		current := reply.([]any)[0].([]any)
		return fmt.Sprintf(usageFormat, current[used], current[granted], current[overage], current[kept]), nil
	}
	return fmt.Sprint(reply), nil
}

// checkCustomers repeats all grants, and reads each key while it takes the layers off one by one.
func (s *system) checkCustomers() {
	for _, c := range s.customers {
		c.caller.close() // faults have left its connections dead
		c.caller.nodes, c.final = s.shards[0], true
		for _, order := range c.grants {
			c.insist(order)
		}
		c.insist(peek(c.tier))
		c.insist(endBlocks(c.policy))
		for more := true; more; {
			c.insist(peek(c.tier))
			more = c.insist(endTop(c.policy)) == "1"
		}
		c.insist(readUsage(c.policy))

		moved := s.plan.sharded() && c.isOnFirstShard() != c.onFirstShard
		c.note(grantsMoved, moved && c.beforeMove.granted > 0)
		c.note(keptMoved, moved && c.beforeMove.keptSpent() > 0)
		c.note(keptSurvived, !s.plan.sharded() && c.beforeCrash.keptSpent() > 0)
		c.note(layersMoved, moved && len(c.beforeMove.layers) > 1)
		c.note(layersSurvived, !s.plan.sharded() && c.beforeCrash.granted > 0 && len(c.beforeCrash.layers) > 1)
	}
}
