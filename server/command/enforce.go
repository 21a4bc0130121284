package command

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// ENFORCE is how /check and Envoy's service reach the store, and so the leader of a cluster. Unlike LIMITALL it
// never fails as a whole because of one limit, since gateways usually let a request pass after an error.
// ask.Asker.Enforce writes it and reads the reply.
var enforceCommands = []Command{{
	Name: "enforce", Group: "limits", Since: "0.3.0", Arity: -(2 + enforceWords), Flags: Write | DenyOOM,
	FirstKey: 4, LastKey: -6, Step: enforceWords,
	Syntax:  "default-fail how policy key cost fail counter address id [how policy key cost fail counter address id ...]",
	Summary: "Decides a gateway's request. Nodes send it to their leader and sidecars to their upstream; applications use LIMITALL",
	Rows:    decisionReply + " reason error",
	Policies: func(args [][]byte) (names [][]byte) {
		for i := 3; i < len(args); i += enforceWords {
			names = append(names, args[i])
		}
		return names
	},
	Run: enforce,
}}

const (
	enforceWords = 8    // of each limit; the last four may be empty
	maxEnforced  = 1024 // limits; a request may match all rules of a file
)

// handling says what ENFORCE does with a limit.
type handling struct {
	together bool // all or nothing with the others that have this
	shadow   bool
	owed     bool // the cost is charged even if the limit refuses
	refund   bool
}

var handlings = map[string]handling{
	"together": {together: true}, "alone": {}, "shadow": {shadow: true},
	"force": {owed: true}, "shadow-force": {shadow: true, owed: true}, "refund": {refund: true},
}

// enforced is one limit of ENFORCE.
type enforced struct {
	engine.Request // without a Policy if there is none of that name
	handling
	fail   policy.FailMode
	failed failure
	own    engine.Policy // Policy may point here
	at     int           // among the requests that are decided together
}

func enforce(c *Ctx) {
	n := (len(c.Args) - 2) / enforceWords
	fallback, _, ok := ParseDefaultFail(c.Args[1])
	if !ok || n > maxEnforced || len(c.Args) != 2+n*enforceWords {
		c.W.Error(ErrSyntax)
		return
	}
	names := c.names()
	names.room, names.n = names.room[:0], 0
	names.enforced = slices.Grow(names.enforced[:0], n)[:n]
	all := names.enforced
	defer clear(all)
	for i := range all {
		if !c.readEnforced(&all[i], c.Args[2+i*enforceWords:], fallback) {
			c.W.Error(ErrSyntax)
			return
		}
	}
	c.enforceTogether(all)
	c.W.Array(n)
	for i := range all {
		l := &all[i]
		if !l.together && l.failed.text == "" {
			c.enforceApart(l)
		}
		c.W.Ints5And(2, l.Allowed, l.Limit, l.Remaining, l.WaitMs, l.ResetMs)
		c.W.Simple(c.why(l.Reason, l.failed.mode))
		c.W.BulkString(l.failed.text)
	}
}

// readEnforced reads the words of a limit, and answers it at once if it cannot be decided.
func (c *Ctx) readEnforced(l *enforced, words [][]byte, fallback policy.FailMode) (ok bool) {
	name, key, counter := words[1], words[2], words[5]
	l.handling, ok = handlings[string(words[0])]
	if !ok {
		return false
	}
	l.Cost, ok = limit.ParseUnits(words[3])
	if !ok || len(words[7]) > limit.MaxLeaseID {
		return false
	}
	if len(words[7]) > 0 {
		l.ID = words[7]
	}
	names := c.names()
	begin := len(names.room) // earlier keys stay where they are, even if the memory has to grow
	names.room = engine.NamedKey(names.room, name, key)
	l.Key = slices.Clip(names.room[begin:])

	l.fail, _ = policy.ParseFailMode(words[4])
	p, wrong := c.findPolicy(name, &l.own)
	if p == nil && c.Tx != nil { // the rule may be of the revision before the one that has dropped its policy
		p = c.Tx.RetiredPolicy(name)
		if p != nil {
			wrong = ""
		}
	}
	if p != nil {
		if p == &l.own && policy.IsRule(counter) {
			wrong = c.countUnderRule(l, counter)
		}
		if p.Usual != nil || c.fail != policy.FailDefault { // a sidecar knows of blocks that its copy of p does not show
			l.own, p = *p, &l.own
			p.From, _ = policy.ParseNetwork(words[6])
			if c.Tx != nil {
				l.Key = c.Tx.CounterFor(p, l.Key)
			}
		}
		if l.shadow {
			p = p.InShadow()
		}
		if p.Kind == limit.KindLeases && l.ID == nil {
			wrong = "ERR policy " + policy.Quote(name) + " limits concurrency, which needs the id of a lease"
		}
		l.Policy, l.fail, l.shadow = p, cmp.Or(l.fail, p.Fail), p.Shadow
	}
	l.fail = modeInStore(cmp.Or(l.fail, fallback), l.shadow)
	if wrong != "" {
		c.giveUp(l, wrong)
	}
	return true
}

// countUnderRule gives an inline limit the overrides and the counter of its rule. The former key, which has the
// limit's numbers, stays in use while a node of the cluster knows no other. It returns an error's line, or "".
func (c *Ctx) countUnderRule(l *enforced, counter []byte) (wrong string) {
	name, _, _ := bytes.Cut(counter, []byte(":"))
	record := c.by.Policy(name)
	if record == nil && (c.Tx == nil || c.Tx.Level() < policy.RulesLevel) {
		return ""
	}
	if c.Tx != nil && (record == nil || !record.Migrated) {
		if _, err := c.Tx.MoveCounter(l.Key, counter); err != nil {
			return ErrEngine(err)
		}
	}
	l.own, l.Key = policy.ForRule(l.own.Policy, record), counter
	l.own = *c.underDispute(&l.own, counter)
	return ""
}

// giveUp answers a limit by its failure mode.
func (c *Ctx) giveUp(l *enforced, why string) {
	l.failed = failure{l.fail, why}
	l.Decision = c.answerBy(l.fail, l.Policy, l.Key, l.Cost, limit.Consume)
}

// enforceTogether decides the limits that are all or nothing. Those with one counter become one request, with
// the sum of their costs and the lowest of their limits.
func (c *Ctx) enforceTogether(limits []enforced) {
	all, closed := c.names().all[:0], false
	for i := range limits {
		l := &limits[i]
		l.at = -1
		if !l.together || l.failed.text != "" {
			closed = closed || (l.together && l.failed.mode == policy.FailClosed)
			continue
		}
		l.at = slices.IndexFunc(all, func(r engine.Request) bool { return bytes.Equal(r.Key, l.Key) })
		if l.at < 0 {
			l.at, all = len(all), append(all, l.Request)
			continue
		}
		r := &all[l.at]
		r.Cost += l.Cost
		if l.Policy.Limit.A < r.Policy.Limit.A {
			r.Policy, r.ID = l.Policy, l.ID
		}
	}
	c.names().all = all[:0]
	var failed []failure
	if closed || len(all) == 0 {
		c.peekAll(all)
	} else if at, err := c.by.LimitAll(all); err != nil {
		_, failed, _ = c.decideRest(all, at, err, func(at int, _ error) policy.FailMode { // never FailDefault
			mode := policy.FailOpen
			for i := range limits {
				if l := &limits[i]; l.at == at && l.fail != policy.FailOpen && mode != policy.FailClosed {
					mode = l.fail
				}
			}
			return mode
		})
	}
	for i := range limits {
		if l := &limits[i]; l.at >= 0 {
			l.Decision = all[l.at].Decision
			if failed != nil {
				l.failed = failed[l.at]
			}
		}
	}
}

// enforceApart decides a limit that does not depend on the others.
func (c *Ctx) enforceApart(l *enforced) {
	var err error
	switch {
	case (l.refund || l.owed) && c.Tx != nil && c.Tx.AbandonProbe():
	case l.refund && c.Tx == nil:
		l.Allowed = 1 // an outage gives nothing back
	case l.refund:
		l.Result, err = c.Tx.Refund(l.Key, l.Cost, limit.Taken{})
	default:
		l.Decision, err = c.by.Limit(l.Policy, l.Key, l.Cost, limit.Consume, l.ID)
		if err == nil && l.owed && l.Reason.Refuses() && l.Policy.Kind != limit.KindLeases {
			c.owe(l)
		}
	}
	if err != nil {
		c.giveUp(l, ErrEngine(err))
	}
}

// owe charges a limit that has refused, and corrects the answer. If that fails, the refusal stands.
func (c *Ctx) owe(l *enforced) {
	cost, mode := l.Cost, limit.Force
	if l.Policy.Kind == limit.KindLeak { // it has no debt, so it is filled
		cost, mode = min(cost, l.Remaining), limit.Consume
		if cost <= 0 {
			return
		}
	}
	if c.Tx == nil {
		_, _ = c.by.Limit(l.Policy, l.Key, cost, mode, nil)
	} else {
		_ = c.Tx.Owe(l.Policy, l.Key, cost)
	}
	if after, err := c.by.Limit(l.Policy, l.Key, l.Cost, limit.Peek, nil); err == nil && after.Reason.Refuses() {
		l.Result = after.Result
	}
}
