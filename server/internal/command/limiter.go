package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// limiterCommands work directly on a counter's key. The checks among them take the limit from their arguments
// instead of from a policy.
var limiterCommands = []Command{
	{
		Name: "throttle", Group: "limits", Since: "0.1.0", Arity: -4,
		Flags: Write | DenyOOM | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:   "key capacity rate [cost] [PEEK | FORCE | ATMOST] [ID id [TTL period]]",
		Summary:  "Checks a request against a token bucket",
		Reply:    decisionReply,
		Policies: noPolicies, Run: runThrottle,
		Traits: Traits{Access: AccessReadWrite},
	},
	{
		Name: "leak", Group: "limits", Since: "0.1.0", Arity: -4,
		Flags: Write | DenyOOM | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:   "key capacity rate [cost] [PEEK] [MAXWAIT period] [ID id [TTL period]]",
		Summary:  "Schedules a request in a leaky bucket, and returns its delay",
		Reply:    decisionReply,
		Policies: noPolicies, Run: runLeak,
		Traits: Traits{Access: AccessReadWrite},
	},
	{
		Name: "window", Group: "limits", Since: "0.1.0", Arity: -4,
		Flags: Write | DenyOOM | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:   "key limit period [cost] [FIXED | SLIDING | LOG] [PEEK | FORCE | ATMOST] [ID id [TTL period]]",
		Summary:  "Checks a request against a sliding log, a sliding window or a fixed window",
		Reply:    decisionReply,
		Policies: noPolicies, Run: runWindow,
		Traits: Traits{Access: AccessReadWrite},
	},
	{
		Name: "refund", Group: "limits", Since: "0.1.0", Arity: -3,
		Flags: Write | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:  "key units [AGE period [OF taken]] [ID id [TTL period]]",
		Summary: "Gives back units that were taken and not used",
		Reply:   decisionReply,
		Traits:  Traits{Access: AccessReadWrite},
		Run:     runRefund,
	},
	{
		Name: "cl.throttle", Group: "limits", Since: "0.1.0", Arity: -5,
		Flags: Write | DenyOOM | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:   "key max_burst count period [quantity]",
		Summary:  "Does what THROTTLE does, with the arguments and the reply of redis-cell",
		Reply:    "limited limit remaining retry_after_s reset_after_s",
		Policies: noPolicies, Run: runCLThrottle,
		Traits: Traits{Access: AccessReadWrite},
	},
	{
		Name: "inspect", Group: "limits", Since: "0.1.0", Arity: 2,
		Flags: ReadOnly, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:  "key",
		Summary: "Shows the limit of a key, and how much of it is used",
		Rows:    "lease cost expires_ms",
		Traits:  Traits{Access: AccessRead},
		Run:     runInspect,
	},
}

// noPolicies is the Command.Policies function for commands that name no policy but still support failure modes.
func noPolicies([][]byte) [][]byte { return nil }

func runLeak(c *Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	l, ok := c.parseBucketLimit(c.Args[2], c.Args[3])
	if !ok {
		return
	}
	var o check.Options
	if !c.parseOptions(&o, c.Args[4:], check.OptPeek|check.OptTerms) || c.runIfIDOrMaxWait(limit.KindLeak, l.Params(), &o) {
		return
	}
	r, err := c.decider.Leak(c.Args[1], l, o.Cost, o.Mode())
	c.writeDecision(r, err)
}

func runWindow(c *Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	l := limit.WindowLimit{Limit: c.parseUnitsArg("limit", c.Args[2], 1, limit.MaxUnits), Period: c.parsePeriodArg("period", c.Args[3])}
	if c.takeArgRejected() {
		return
	}
	var o check.Options
	if !c.parseOptions(&o, c.Args[4:], check.OptWindows|check.OptModes|check.OptReceipt) {
		return
	}
	kind := o.Window()
	if kind == limit.KindLog && l.Limit > limit.MaxLogLimit {
		c.W.Error(ErrInvalid("limit", c.Args[2], describeIntRange(1, limit.MaxLogLimit)+" for LOG"))
		return
	}
	if kind == limit.None {
		kind = c.defaultWindow(l)
	}
	if o.Mode() != limit.Peek { // no warning for PEEK, which `stint why` uses to read the counters of policies
		c.warnOfLongInlineWindow(kind, l.Params())
	}
	r, err := c.decideWindow(kind, l, &o)
	if err == engine.ErrOOM && kind == limit.KindLog && o.Window() == limit.None {
		r, err = c.decideWindow(limit.KindSliding, l, &o) // needs no memory to grow, so the key stays limited
	}
	c.writeDecision(r, err)
}

// defaultWindow returns the kind of a WINDOW without a mode.
func (c *Ctx) defaultWindow(l limit.WindowLimit) limit.Kind {
	if c.Tx == nil { // in an outage, no other node reads the counter
		return l.DefaultKind()
	}
	return c.Tx.DefaultWindow(c.Args[1], l)
}

func (c *Ctx) decideWindow(kind limit.Kind, l limit.WindowLimit, o *check.Options) (limit.Result, error) {
	if o.ID != nil && c.Tx != nil {
		return c.decideInlineLimit(kind, l.Params(), o)
	}
	return c.decider.Window(kind, c.Args[1], l, o.Cost, o.Mode())
}

// maxSeconds is the longest period of CL.THROTTLE, so that its nanoseconds fit into an integer.
const maxSeconds = 9_223_372_036

func runCLThrottle(c *Ctx) {
	if len(c.Args) > 6 {
		c.W.Error(ErrArity(c.cmd))
		return
	}
	if !c.Key(c.Args[1]) {
		return
	}
	burst := c.parseUnitsArg("max_burst", c.Args[2], 0, limit.MaxUnits-1) // in redis-cell, the capacity is max_burst + 1
	count := c.parseUnitsArg("count", c.Args[3], 1, limit.MaxUnits)
	seconds, ok := input.Units(c.Args[4])
	if !ok || seconds == 0 || seconds > maxSeconds {
		c.rejectArg("period", c.Args[4], "whole seconds from 1 to 9223372036")
	}
	quantity := int64(1)
	if len(c.Args) == 6 {
		quantity = c.parseUnitsArg("quantity", c.Args[5], 0, limit.MaxUnits)
	}
	if c.takeArgRejected() {
		return
	}
	l := limit.BucketLimit{
		Capacity: burst + 1,
		Rate:     limit.Rate{Count: count, Period: seconds * 1_000_000_000},
	}
	if l.Check() != nil {
		c.W.Error("ERR max_burst " + policy.Quote(c.Args[2]) + " at count " + policy.Quote(c.Args[3]) + " per period " + policy.Quote(c.Args[4]) +
			" takes more than 146 years to fill: want a lower capacity or a higher rate")
		return
	}
	r, err := c.decider.Throttle(c.Args[1], l, quantity, limit.Consume)
	if err == engine.ErrWrongType {
		if err = c.convertRedisCellKey(l, limit.Consume); err == nil {
			r, err = c.Tx.Throttle(c.Args[1], l, quantity, limit.Consume)
		}
	}
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	retry := int64(-1)
	if r.Allowed == 0 && r.WaitMs >= 0 {
		retry = ceilSeconds(r.WaitMs)
	}
	c.W.Ints5(1-r.Allowed, r.Limit, r.Remaining, retry, ceilSeconds(r.ResetMs))
}

// convertRedisCellKey converts the command's key to a token bucket if it holds redis-cell state. PEEK and failure
// modes must not write, so they get engine.ErrWrongType instead.
func (c *Ctx) convertRedisCellKey(l limit.BucketLimit, m limit.Mode) error {
	if c.Tx == nil || m == limit.Peek {
		return engine.ErrWrongType
	}
	return c.Tx.AdoptCell(c.Args[1], l)
}

// ceilSeconds converts milliseconds to seconds, rounding up. ms is itself rounded up, but rounding up twice gives
// the same result as rounding up once.
func ceilSeconds(ms int64) int64 { return (ms + 999) / 1000 }

// maxHolders is how many leases or loans INSPECT shows.
const maxHolders = 100

func runInspect(c *Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	if c.Tx.Type(c.Args[1]) != 0 {
		c.W.Error("WRONGTYPE the key holds a Redis data type, not a limiter: see TYPE")
		return
	}
	overrideFields := c.describeOverridesAndGrants()
	i, ok := c.Tx.Inspect(c.Args[1])
	if !ok {
		if overrideFields == nil {
			c.W.Null()
		} else {
			c.W.Value(append(resp.Map{"kind", "none"}, overrideFields...))
		}
		return
	}
	fields := 6 + len(overrideFields)/2
	switch i.Kind {
	case limit.KindLog:
		fields++
	case limit.KindLeases:
		fields += 2
	}
	if i.Loans > 0 {
		fields += 3
	}
	if i.BanMs > 0 {
		fields++
	}
	if i.Saved > 0 {
		fields++
	}
	c.W.Map(fields)
	c.W.BulkString("kind")
	c.W.BulkString(i.Kind.String())
	c.W.BulkString("limit")
	c.W.Int(limit.UnitsOf(i.Limit))
	c.W.BulkString(policy.AlgorithmOf(i.Kind).Params[1])
	c.W.BulkString(policy.Pace(i.Kind, i.Limit))
	c.W.BulkString("used")
	c.W.Int(i.Used)
	c.W.BulkString("remaining")
	c.W.Int(i.Remaining)
	c.W.BulkString("reset_ms")
	c.W.Int(i.ResetMs)
	switch i.Kind {
	case limit.KindLog:
		c.W.BulkString("entries")
		c.W.Int(int64(i.Entries))
	case limit.KindLeases:
		c.W.BulkString("leases")
		c.W.Int(int64(i.Leases))
		// For each lease: its id, its cost, and in how many ms it expires.
		c.W.BulkString("holders")
		holders := c.Tx.Holders(c.Args[1], maxHolders)
		c.W.Array(len(holders))
		for _, l := range holders {
			c.W.Array(3)
			c.W.BulkString(l.ID)
			c.W.Int(l.Cost)
			c.W.Int((l.Expiry - c.Tx.Now() + 999_999) / 1_000_000)
		}
	}
	if i.Loans > 0 {
		c.writeLoanFields(&i)
	}
	if i.BanMs > 0 {
		c.W.BulkString("banned_ms")
		c.W.Int(i.BanMs)
	}
	if i.Saved > 0 {
		c.W.BulkString("saved")
		c.W.Int(i.Saved)
	}
	for _, x := range overrideFields {
		c.W.Value(x)
	}
}
