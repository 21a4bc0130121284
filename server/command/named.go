package command

import (
	"crypto/rand"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// namedCommands decide under policies: limits that the server stores, so that the code of callers need not.
var namedCommands = []Command{
	{
		Name: "limit", Group: "limits", Since: "0.1.0", Arity: -3,
		Flags: Write | DenyOOM | Fast, FirstKey: 2, LastKey: 2, Step: 1,
		Syntax:   "policy key [cost] [PEEK | FORCE | ATMOST] [SHADOW] [MAXWAIT period] [ID id [TTL period]] [FROM address]",
		Summary:  "Checks a request against a policy",
		Reply:    decisionReply + " reason lease",
		Policies: func(args [][]byte) [][]byte { return args[1:2] },
		Run:      limitOne,
	},
	{
		Name: "limitall", Group: "limits", Since: "0.1.0", Arity: -4,
		Flags: Write | DenyOOM | Fast, FirstKey: 2, LastKey: -2, Step: 3, // if there is no ID
		Keys: func(args [][]byte) (keys [][]byte) {
			for args, _ = limitsOf(args); len(args) >= 3; {
				var l limitArgs
				l, args = nextLimit(args)
				keys = append(keys, l.key)
			}
			return keys
		},
		Policies: func(args [][]byte) (names [][]byte) {
			for args, _ = limitsOf(args); len(args) >= 3; {
				var l limitArgs
				l, args = nextLimit(args)
				names = append(names, l.policy)
			}
			return names
		},
		Syntax:  "policy key cost [ID id] [policy key cost [ID id] ...] [MAXWAIT period] [TTL period]",
		Summary: "Checks up to 64 limits atomically; if one denies, none is charged",
		Reply:   "allowed refused_by wait_ms limits", Rows: limitRows,
		Run: limitAll,
	},
}

// limitRows names the fields of each limit in the replies of LIMITALL and CHECK.
const limitRows = "policy " + decisionReply + " reason lease"

// MaxLimits is how many limits LIMITALL can check at once.
const MaxLimits = 64

// named is what a Ctx remembers of policies while it is used.
type named struct {
	arg    []byte         // the word that policy was found for; nil: none
	policy *engine.Policy // found last
	inline engine.Policy  // policy points here if it was spelled out in the command

	// Keys that were announced, from the request with the number first on.
	keys  [engine.MaxAhead][]byte
	first int
	n     int
	room  []byte // memory of these keys

	key []byte // the current key, if it was not announced

	from engine.Policy // with the address of FROM, or the limit of THROTTLE and its kin

	// Of LIMITALL.
	all     []engine.Request
	inlines []engine.Policy // those that were spelled out

	enforced []enforced // of ENFORCE
}

// names returns what the Ctx remembers of policies.
func (c *Ctx) names() *named {
	if c.named == nil {
		c.named = new(named)
	}
	return c.named
}

// forget is called when policies change, and at the end of a batch.
func (n *named) forget() {
	n.arg, n.policy, n.n = nil, nil, 0
	clear(n.keys[:])
	clear(n.all[:cap(n.all)])
	if cap(n.room) > 64<<10 {
		n.room = nil
	}
}

// policy finds a policy by its name, or reads one that is spelled out. It replies errors itself. A pipeline
// usually repeats the word, so the last one is compared first.
func (c *Ctx) policy(arg, key []byte) (*engine.Policy, bool) {
	n := c.names()
	if n.arg != nil && string(n.arg) == string(arg) {
		return n.policy, true
	}
	if policy.IsRule(arg) { // its limit may depend on the key
		if c.Tx != nil && c.Tx.Level() < policy.RulesLevel {
			c.W.Error(ErrEngine(engine.ErrLevel))
			return nil, false
		}
		p := c.storedPolicy(arg, key)
		if p == nil {
			c.W.Error(errNoRule(arg))
		}
		return p, p != nil
	}
	p, wrong := c.findPolicy(arg, &n.inline)
	if p == nil {
		c.W.Error(wrong)
		return nil, false
	}
	n.arg, n.policy = arg, p
	return p, true
}

// findPolicy finds a policy by its name, or reads one that is spelled out into inline. Otherwise it returns the
// error to reply.
func (c *Ctx) findPolicy(arg []byte, inline *engine.Policy) (p *engine.Policy, wrong string) {
	if policy.IsInline(arg) {
		var q policy.Policy
		if err := policy.ParseInline(arg, &q); err != nil {
			return nil, ErrPolicy(err)
		}
		*inline = engine.NewPolicy(q)
		return inline, ""
	}
	p = c.by.Policy(arg)
	if p == nil {
		return nil, "ERR unknown policy " + policy.Quote(arg) + ": create it with POLICY SET, or give a limit in its place, like token-bucket:20:100/m"
	}
	return p, ""
}

// maxNamedKey is the longest key for a policy, bytes.
func maxNamedKey(name []byte) int { return engine.MaxKey - 1 - len(name) }

// validNamedKey reports whether a policy can count under key.
func validNamedKey(name, key []byte) bool { return len(key) > 0 && len(key) <= maxNamedKey(name) }

// namedKey returns the key that a policy uses for key. It replies errors itself. The result is valid until
// the next command.
func (c *Ctx) namedKey(name, key []byte) ([]byte, bool) {
	if !validNamedKey(name, key) {
		c.W.Error(ErrNamedKey(name, key))
		return nil, false
	}
	n := c.names()
	if i := c.at - n.first; i >= 0 && i < n.n {
		return n.keys[i], true
	}
	n.key = engine.NamedKey(n.key[:0], name, key)
	return n.key, true
}

// announceNamed returns the key of a LIMIT that is announced as request i, or nil if it has none.
func (c *Ctx) announceNamed(i int, args [][]byte) []byte {
	n := c.names()
	if n.n == 0 || n.first != c.at {
		// The transaction recognizes keys by their address. New bytes in this memory must not look like a key
		// that was announced earlier and not used.
		c.Tx.End()
		n.room, n.n, n.first = n.room[:0], 0, c.at
	}
	if !validNamedKey(args[1], args[2]) {
		return nil
	}
	// Earlier keys stay where they are, even if the memory has to grow.
	begin := len(n.room)
	n.room = engine.NamedKey(n.room, args[1], args[2])
	n.keys[i] = n.room[begin:len(n.room):len(n.room)]
	n.n = i + 1
	return n.keys[i]
}

// without returns the options that an algorithm does not have.
func without(k limit.Kind) option {
	if k == limit.KindLeak || k == limit.KindLeases {
		return optForce | optAtMost
	}
	return 0
}

// newID makes the id of a lease, which nobody can guess: 26 characters of 5 bits.
func newID() []byte { return []byte(rand.Text()) }

func limitOne(c *Ctx) {
	p, ok := c.policy(c.Args[1], c.Args[2])
	if !ok {
		return
	}
	var key []byte // nil: invalid
	if validNamedKey(c.Args[1], c.Args[2]) {
		key, _ = c.namedKey(c.Args[1], c.Args[2])
	}
	cost, opts, caller := int64(1), option(0), key
	var t terms
	if len(c.Args) == 4 {
		cost, ok = limit.ParseUnits(c.Args[3]) // usually a cost, so the options need not be searched
	}
	if !ok || len(c.Args) > 4 {
		args, known := c.Args[3:], optTerms
		if p.Kind == limit.KindLeases {
			known |= optLease
		}
		if args, t, ok = c.withTerms(args, known); !ok {
			return
		}
		if args, p, ok = c.withFrom(args, p); !ok {
			return
		}
		if c.Tx != nil && key != nil {
			key = c.Tx.CounterFor(p, key)
		}
		if cost, opts, ok = c.tail(args, optModes|optShadow|optTerms); !ok {
			return
		}
		if p.Kind != limit.KindLeak {
			t.maxWait = 0
		}
		if no := opts & without(p.Kind); no != 0 {
			c.W.Error(ErrModeOf(no.word(), p.Algorithm()))
			return
		}
		if opts&optShadow != 0 {
			p = p.InShadow()
		}
	}
	if key == nil {
		key = c.blockedAddress(p, opts.mode())
		if key == nil {
			c.W.Error(ErrNamedKey(c.Args[1], c.Args[2]))
			return
		}
		caller = key
	}
	if policy.IsRule(key) && opts.mode() != limit.Peek {
		p = c.underDispute(p, key)
	}
	leases := p.Kind == limit.KindLeases
	if leases && t.id == nil {
		t.id = newID()
	}
	var d engine.Decision
	var err error
	if t.given() == 0 {
		d, err = c.by.Limit(p, key, cost, opts.mode(), nil)
	} else {
		d, err = c.decideOnTerms(p, key, caller, cost, opts.mode(), t, false)
	}
	by := policy.FailDefault
	if err != nil {
		by = explicitMode(p, err)
		if by == policy.FailDefault {
			c.W.Error(ErrEngine(err))
			return
		}
		d = c.answerBy(by, p, key, cost, opts.mode())
	}
	if !holdsLeases(p, t.id) {
		c.W.Ints5And(1, d.Allowed, d.Limit, d.Remaining, d.WaitMs, d.ResetMs)
		c.W.Simple(c.why(d.Reason, by))
		return
	}
	c.W.Ints5And(2, d.Allowed, d.Limit, d.Remaining, d.WaitMs, d.ResetMs)
	c.W.Simple(c.why(d.Reason, by))
	c.lease(t.id, d.Reason == engine.ReasonOK && opts.mode() != limit.Peek && holds(&d.Result, cost))
}

// holdsLeases reports whether the reply has a lease. In an outage the policy may be unknown, and then an id may be
// that of one.
func holdsLeases(p *engine.Policy, id []byte) bool {
	return p.Kind == limit.KindLeases || (p.Kind == limit.None && id != nil)
}

// blockedAddress returns the key of the address of FROM if a block denies that, or else nil. It stands in for an
// invalid key, whose error would let a blocked client pass a caller that fails open.
func (c *Ctx) blockedAddress(p *engine.Policy, m limit.Mode) []byte {
	if !p.From.IsValid() || m == limit.Force {
		return nil
	}
	key := policy.AppendNetwork(engine.NamedKey(nil, c.Args[1], nil), p.From)
	if d, err := c.by.Limit(p, key, 1, limit.Peek, nil); err != nil || d.Reason != engine.ReasonBlocked {
		return nil
	}
	return key
}

// withFrom takes FROM and the caller's address out of the options, and returns the policy for that address. It
// replies errors itself.
func (c *Ctx) withFrom(args [][]byte, p *engine.Policy) (rest [][]byte, _ *engine.Policy, ok bool) {
	for i := range len(args) - 1 {
		if !EqualFold(args[i], "FROM") {
			continue
		}
		own := &c.names().from
		*own = *p
		own.From, ok = policy.ParseNetwork(args[i+1])
		if !ok {
			c.W.Error(ErrInvalid("address", args[i+1], "one like 203.0.113.9 or 2001:db8::1"))
		}
		return append(args[:i:i], args[i+2:]...), own, ok
	}
	return args, p, true
}

// holds reports whether a lease is held after a decision on cost units. If a failure mode let it pass without
// a decision, it is not: then ResetMs is 0.
func holds(r *limit.Result, cost int64) bool { return r.Allowed > 0 && cost > 0 && r.ResetMs > 0 }

// lease replies the id of a lease, if it is held.
func (c *Ctx) lease(id []byte, held bool) {
	if held {
		c.W.Bulk(id)
	} else {
		c.W.Null()
	}
}

// limitArgs are the arguments of one limit of LIMITALL.
type limitArgs struct {
	policy, key, cost []byte
	id                []byte // nil: none is given
	cut               bool   // ID is the last word, without an id
}

// nextLimit cuts a limit off the arguments of LIMITALL, which are at least three.
func nextLimit(args [][]byte) (l limitArgs, rest [][]byte) {
	l.policy, l.key, l.cost = args[0], args[1], args[2]
	rest = args[3:]
	if len(rest) > 0 && EqualFold(rest[0], "ID") {
		if len(rest) == 1 {
			l.cut = true
			return l, nil
		}
		l.id, rest = rest[1], rest[2:]
	}
	return l, rest
}

// limitsOf divides the words of LIMITALL into its limits and its tail: MAXWAIT and TTL with their periods, which may be
// missing. Policies may have these names, but no limits come to two or four words.
func limitsOf(args [][]byte) (limits, tail [][]byte) {
	n := len(args)
	if n < 6 || !beginsTail(args[n-2]) {
		return args[1:], nil
	}
	for tail = args[1:]; len(tail) >= 3; {
		_, tail = nextLimit(tail)
		if (len(tail) == 2 || len(tail) == 4) && beginsTail(tail[0]) {
			return args[1 : n-len(tail)], tail
		}
	}
	return args[1:], nil
}

func beginsTail(word []byte) bool { return EqualFold(word, "TTL") || EqualFold(word, "MAXWAIT") }

// hasID reports whether one of the limits of LIMITALL has an ID.
func hasID(limits [][]byte) bool {
	var l limitArgs
	for len(limits) >= 3 && l.id == nil {
		l, limits = nextLimit(limits)
	}
	return l.id != nil
}

// tailTerms reads the tail of LIMITALL. It replies errors itself.
func (c *Ctx) tailTerms(limits, tail [][]byte) (t terms, ok bool) {
	t.ttl = engine.DefaultReceiptTTL
	for seen := option(0); len(tail) > 0; tail = tail[2:] {
		opt := parseOption(tail[0])
		switch {
		case opt == seen:
			c.W.Error(ErrOptionTwice(opt.word()))
			return t, false
		case opt == optMaxWait:
			t.maxWait = c.maxWait(tail[1])
		case !hasID(limits):
			c.W.Error(errTTLWithoutID)
			return t, false
		default:
			t.ttl = c.receiptTTL(tail[1])
		}
		seen = opt
		if c.refused() {
			return t, false
		}
	}
	if c.Tx == nil {
		t.ttl = 0 // the answer of a failure mode leaves no receipt
	}
	return t, true
}

// entries reads the limits of LIMITALL. It replies errors itself. Limits with the same policy and key become
// one request; of tells which request each of the n limits belongs to.
func (c *Ctx) entries() (all []engine.Request, of [MaxLimits]uint8, n int, ok bool) {
	names := c.names()
	all, names.inlines, names.room = names.all[:0], names.inlines[:0], names.room[:0]
	defer func() { names.all = all[:0] }()
	args, tail := limitsOf(c.Args)
	t, ok := c.tailTerms(args, tail)
	if !ok {
		return all, of, n, false
	}
	for ; len(args) > 0; n++ {
		if n == MaxLimits {
			c.W.Error("ERR too many limits: LIMITALL takes at most 64")
			return all, of, n, false
		}
		if len(args) < 3 {
			c.W.Error(ErrArity(c.cmd))
			return all, of, n, false
		}
		var l limitArgs
		l, args = nextLimit(args)
		r := engine.Request{ID: l.id, TTL: t.ttl, MaxWait: t.maxWait}
		names.arg = nil // each policy that is spelled out is kept separately
		p, found := c.policy(l.policy, l.key)
		if !found {
			return all, of, n, false
		}
		if p == &names.inline {
			if names.inlines == nil {
				names.inlines = make([]engine.Policy, 0, MaxLimits) // they must not move
			}
			names.inlines = append(names.inlines, names.inline)
			p = &names.inlines[len(names.inlines)-1]
		}
		r.Policy = p
		name, key := l.policy, l.key
		if !validNamedKey(name, key) {
			c.W.Error(ErrNamedKey(name, key))
			return all, of, n, false
		}
		r.Cost, found = limit.ParseUnits(l.cost)
		if !found {
			c.W.Error(ErrInvalid("cost", l.cost, wantNumber(0, limit.MaxUnits)+" after each policy and key"))
			return all, of, n, false
		}
		switch {
		case l.cut:
			c.W.Error(missingID(p.Kind == limit.KindLeases))
			return all, of, n, false
		case r.ID != nil && !c.validID(r.ID, p.Kind == limit.KindLeases):
			return all, of, n, false
		case p.Kind == limit.KindLeases && r.ID == nil:
			c.W.Error("ERR policy " + policy.Quote(name) + " limits concurrency: write ID and the id of a lease after its key and cost")
			return all, of, n, false
		}
		begin := len(names.room) // earlier keys stay where they are, even if the memory has to grow
		names.room = engine.NamedKey(names.room, name, key)
		r.Key = names.room[begin:len(names.room):len(names.room)]
		if policy.IsRule(name) {
			r.Policy = c.underDispute(p, r.Key)
		}
		at := 0
		for at < len(all) && string(all[at].Key) != string(r.Key) {
			at++
		}
		of[n] = uint8(at)
		if at == len(all) {
			all = append(all, r)
			continue
		}
		if string(all[at].ID) != string(r.ID) {
			what := "request"
			if p.Kind == limit.KindLeases {
				what = "lease"
			}
			c.W.Error("ERR policy " + policy.Quote(name) + " and key " + policy.Quote(key) + " are given twice with different " + what + " ids: use one id for both")
			return all, of, n, false
		}
		all[at].Cost += r.Cost
	}
	return all, of, n, true
}

func limitAll(c *Ctx) {
	all, of, n, ok := c.entries()
	if !ok {
		return
	}
	first, err := c.by.LimitAll(all)
	var failed []failure
	if err != nil {
		first, failed, err = c.decideRest(all, first, err, func(i int, err error) policy.FailMode { return explicitMode(all[i].Policy, err) })
	}
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	// The first request that refuses belongs to the first limit that does.
	allowed, at := int64(1), -1
	for i := 0; first >= 0 && at < 0; i++ {
		if int(of[i]) == first {
			allowed, at = 0, i
		}
	}
	wait := int64(0)
	for i := range all {
		switch r := &all[i]; {
		case first >= 0 && r.Allowed > 0:
			// It does not refuse.
		case r.WaitMs < 0 || wait < 0:
			wait = -1
		default:
			wait = max(wait, r.WaitMs)
		}
	}
	c.W.Array(4)
	c.W.Int(allowed)
	c.W.Int(int64(at))
	c.W.Int(wait)
	c.W.Array(n)
	args := c.Args[1:]
	for i := range n {
		var l limitArgs
		l, args = nextLimit(args)
		r := &all[of[i]]
		lease := holdsLeases(r.Policy, r.ID)
		if lease {
			c.W.Array(8)
		} else {
			c.W.Array(7)
		}
		c.W.Bulk(l.policy)
		for _, x := range [...]int64{r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs} {
			c.W.Int(x)
		}
		by := policy.FailDefault
		if failed != nil {
			by = failed[of[i]].mode
		}
		c.W.Simple(c.why(r.Reason, by))
		if lease {
			c.lease(r.ID, allowed > 0 && r.Reason == engine.ReasonOK && holds(&r.Result, r.Cost))
		}
	}
}
