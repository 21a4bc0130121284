package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// BORROW leaves Command.Policies nil, which disables failure modes. A failure mode must not lend tokens, because no
// bucket would be charged for them.
var borrowCommands = []Command{{
	Name: "borrow", Group: "limits", Since: "0.3.0", Arity: -5,
	Flags: Write | DenyOOM | Fast, FirstKey: 2, LastKey: 2, Step: 1,
	Syntax:  "policy key id want [USED n] [BACK n] [ALLOWED n] [REFUSED n] [BANNED n] [TTL period] [FROM address] [COUNTER name] [UNLESSBLOCKED *]",
	Summary: "Lends tokens of a token bucket, for a client that decides a hot key itself",
	Reply:   "total limit free wait_ms reset_ms reason horizon_ms address_blocks",
	Traits:  Traits{Access: AccessReadWrite, Scope: BorrowedKey, Route: ByBorrow},
	Run:     runBorrow,
}}

// The options of BORROW, each with one value.
const (
	borrowUsed = iota
	borrowBack
	borrowAllowed
	borrowRefused
	borrowBanned
	borrowTTL
	borrowFrom
	borrowCounter
	borrowUnlessBlocked
)

var borrowOptionNames = [...]string{"USED", "BACK", "ALLOWED", "REFUSED", "BANNED", "TTL", "FROM", "COUNTER", "UNLESSBLOCKED"}

// anyCaller is the value of FROM or UNLESSBLOCKED for a loan that serves requests from several addresses.
const anyCaller = "*"

// borrowValues has the value of each option, or nil.
type borrowValues [len(borrowOptionNames)][]byte

func runBorrow(c *Ctx) {
	p, ok := c.resolveBorrowPolicy()
	if !ok {
		return
	}
	key, ok := c.buildCounterKey(c.Args[1], c.Args[2])
	if !ok {
		return
	}
	var values borrowValues
	if !c.parseBorrowOptions(&values) {
		return
	}
	q := c.parseBorrowRequest(&values)
	p, key = c.resolveBorrowCounter(p, key, &values)
	if c.takeArgRejected() {
		return
	}
	g, err := c.Tx.Borrow(p, key, &q)
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	more := 2
	if q.AnyUnblocked {
		more++
	}
	c.W.Ints5And(more, g.Total, g.Limit, g.Remaining, g.WaitMs, g.ResetMs)
	if g.Lost {
		c.W.Simple("lost")
	} else {
		c.W.Simple(g.Reason.String())
	}
	c.W.Int(g.HorizonMs)
	if g.AddressBlocks {
		c.W.Int(1)
	} else if q.AnyUnblocked {
		c.W.Int(0)
	}
}

// resolveBorrowPolicy returns the policy that BORROW names, or writes an error reply. A retired policy (one that a
// revision has removed) takes tokens back but lends no more. The borrower then sends its requests to the server,
// where ENFORCE still decides them.
func (c *Ctx) resolveBorrowPolicy() (*engine.Policy, bool) {
	retired := c.retiredPolicy(c.Args[1])
	if retired == nil {
		return c.resolvePolicy(c.Args[1], c.Args[2])
	}
	p := *retired
	p.Horizon = policy.NoLoans
	return &p, true
}

// parseBorrowOptions stores the value of each option in values. On failure it writes the error reply.
func (c *Ctx) parseBorrowOptions(values *borrowValues) bool {
	for args := c.Args[5:]; len(args) > 0; args = args[2:] {
		i := 0
		for i < len(borrowOptionNames) && !EqualFold(args[0], borrowOptionNames[i]) {
			i++
		}
		switch {
		case i == len(borrowOptionNames):
			c.W.Error(ErrOption(args[0], "USED, BACK, ALLOWED, REFUSED, BANNED, TTL, FROM, COUNTER or UNLESSBLOCKED"))
		case len(args) == 1 || len(args[1]) == 0:
			c.W.Error("ERR " + borrowOptionNames[i] + " must be followed by a value")
		case values[i] != nil:
			c.W.Error("ERR option " + borrowOptionNames[i] + " is given twice")
		default:
			values[i] = args[1]
			continue
		}
		return false
	}
	return true
}

// parseBorrowRequest parses the loan ID and the numeric arguments. Check takeArgRejected before using the result.
func (c *Ctx) parseBorrowRequest(values *borrowValues) engine.Borrowing {
	q := engine.Borrowing{ID: c.Args[3], Want: c.parseIntArg("want", c.Args[4], 0, limit.MaxUnits)}
	if len(q.ID) < 1 || len(q.ID) > engine.MaxLoanID {
		c.rejectArg("id", q.ID, "1 to 128 bytes")
	}
	total := func(option int, otherwise int64) int64 {
		if values[option] == nil {
			return otherwise
		}
		return c.parseIntArg(borrowOptionNames[option], values[option], 0, limit.MaxUnits)
	}
	q.Used, q.Back, q.Refused, q.Banned = total(borrowUsed, 0), total(borrowBack, 0), total(borrowRefused, 0), total(borrowBanned, 0)
	q.Allowed, q.AnyCaller = total(borrowAllowed, q.Used), string(values[borrowFrom]) == anyCaller
	q.AnyUnblocked = string(values[borrowUnlessBlocked]) == anyCaller
	if arg := values[borrowUnlessBlocked]; arg != nil && !q.AnyUnblocked {
		c.rejectArg("address", arg, "*, because one loan serves all addresses")
	}
	if ttl := values[borrowTTL]; ttl != nil {
		q.TTL = c.parsePeriodArg("TTL", ttl)
		if q.TTL > engine.MaxLoanTTL {
			c.rejectArg("TTL", ttl, "at most 1h")
		}
	}
	return q
}

// resolveBorrowCounter applies the COUNTER and FROM options to the policy and the key. The options have the same
// meaning as in ENFORCE. Check takeArgRejected before using the results.
func (c *Ctx) resolveBorrowCounter(p *engine.Policy, key []byte, values *borrowValues) (*engine.Policy, []byte) {
	counter, from := values[borrowCounter], values[borrowFrom]
	if c.argRejected || (counter == nil && from == nil) {
		return p, key
	}
	own := &c.scratch().policyCopy
	*own = *p
	if counter != nil {
		if !policy.IsInline(c.Args[1]) || !policy.IsRule(counter) || len(counter) > engine.MaxKey {
			c.rejectArg("COUNTER", counter, "a rule's key, such as @login:ip=203.0.113.9, for an inline limit")
			return p, key
		}
		l := enforcedLimit{Key: key, policyCopy: *p}
		if errLine := c.useRuleCounter(&l, counter); errLine != "" {
			c.argRejected = true
			c.W.Error(errLine)
		}
		*own, key = l.policyCopy, l.Key
	}
	if from != nil && string(from) != anyCaller {
		var ok bool
		own.From, ok = policy.ParseNetwork(from)
		if !ok {
			c.rejectArg("address", from, "one like 203.0.113.9 or 2001:db8::1, or *")
		}
		key = c.Tx.CounterFor(own, key)
	}
	return own, key
}

// writeLoanFields writes the three extra INSPECT fields for a bucket that has loans.
func (c *Ctx) writeLoanFields(i *engine.Info) {
	c.W.BulkString("lent")
	c.W.Int(i.Lent)
	c.W.BulkString("loans")
	c.W.Int(int64(i.Loans))
	c.W.BulkString("holders")
	all := c.Tx.Loans(c.Args[1], maxHolders)
	c.W.Array(len(all))
	for _, l := range all {
		c.W.Array(3)
		c.W.BulkString(l.ID)
		c.W.Int(l.Tokens())
		c.W.Int((l.Expiry - c.Tx.Now() + 999_999) / 1_000_000)
	}
}
