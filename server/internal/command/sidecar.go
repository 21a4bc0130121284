package command

import (
	"encoding/binary"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// This file interprets command arguments for sidecars, so that they need no parser of their own.

// QueueOf returns the commands queued in exec, the arguments built by a Transaction. ok is false if exec also
// contains a watched key or a reply produced by the session.
func QueueOf(exec [][]byte) (queue [][][]byte, ok bool) {
	for rest := exec[1:]; len(rest) > 0; {
		if rest[0][0] != 'c' {
			return nil, false
		}
		n, _ := binary.Uvarint(rest[0][3:])
		queue, rest = append(queue, rest[1:1+n]), rest[1+n:]
	}
	return queue, true
}

// Spending is one token bucket limit of a request that may be served from a loan. Its fields correspond to the
// arguments of BORROW.
type Spending struct {
	Policy, Key   []byte
	Counter, From []byte // may be empty
	OnlyBlocks    bool   // From holds the UNLESSBLOCKED address instead of the FROM address
	Cost          int64
	engine.Decision
}

// Spender returns a function that answers LIMIT, LIMITALL and ENFORCE from loans, and appends the reply to out. The
// function is not safe for concurrent use. state provides the policies.
//
// take is called at most once per request, with all of the request's limits. It must either set the Decision of
// every limit, or take no tokens and return false. An unanswered request can therefore be forwarded to a server
// unchanged.
func (t *Table) Spender(state *engine.Keyspace, take func([]Spending) bool) func(r *store.Request, out []byte) (reply []byte, answered bool) {
	return (&loanSpender{table: t, state: state, take: take}).replyFromLoans
}

// loanSpender is the Decider behind Table.Spender. The commands run as usual, so they validate their arguments and
// write their replies themselves. If the loans could not decide the request, the reply is discarded.
type loanSpender struct {
	Decider // always nil: the commands call only Policy, Limit and LimitAll
	table   *Table
	state   *engine.Keyspace
	take    func([]Spending) bool

	ctx   Ctx
	tx    engine.Tx
	all   []Spending
	from  []byte
	taken bool
}

func (s *loanSpender) replyFromLoans(r *store.Request, out []byte) ([]byte, bool) {
	cmd := s.table.All[r.Cmd]
	if r.DB != 0 || cmd.check == check.NoCommand || cmd.check == check.CmdCheck {
		return out, false
	}
	c := &s.ctx
	c.decider, c.cmd, c.Args, c.W, s.taken = s, cmd, r.Args, resp.Writer{B: out, Proto: r.Proto}, false
	cmd.Run(c)
	reply, scratch := c.W.B, c.scratch()
	scratch.reset()
	*c = (Ctx{scratchSpace: scratch})
	if !s.taken {
		return reply[:len(out)], false
	}
	return reply, true
}

// anyRule is a placeholder for a rule's stored record, which only the server has. It makes ENFORCE use the rule's
// counter key as the server does, and so detect limits that share a counter. It has no algorithm, so LIMIT @rule is
// never answered from a loan.
var anyRule = engine.NewPolicy(policy.Policy{Scale: 100})

func (s *loanSpender) Policy(name []byte) *engine.Policy {
	if policy.IsRule(name) {
		return &anyRule
	}
	s.state.BeginInto(&s.tx, 0)
	defer s.tx.End()
	return s.tx.Policy(name)
}

func (s *loanSpender) Limit(p *engine.Policy, _ []byte, cost int64, m limit.Mode, id []byte) (engine.Decision, error) {
	one := [1]engine.Request{{Policy: p, Cost: cost, ID: id}}
	if m == limit.Consume {
		s.decideFromLoans(one[:])
	}
	return one[0].Decision, nil
}

func (s *loanSpender) LimitAll(all []engine.Request) (refused int, err error) {
	s.decideFromLoans(all)
	for i := range all {
		if s.taken && all[i].Reason.Refuses() {
			return i, nil
		}
	}
	return -1, nil
}

// decideFromLoans tries to decide requests from loans. It does nothing unless there is exactly one request for each limit of
// the command.
func (s *loanSpender) decideFromLoans(requests []engine.Request) {
	all := s.buildSpendings(requests[0].Policy)
	defer clear(all)
	s.all = all
	if len(all) != len(requests) {
		return
	}
	for i := range requests {
		r := &requests[i]
		all[i].Cost = r.Cost
		if r.Policy.Kind != limit.KindBucket || r.Policy.Shadow || r.Cost < 1 || r.ID != nil {
			return
		}
	}
	s.taken = s.take(all)
	for i := 0; s.taken && i < len(all); i++ {
		requests[i].Decision = all[i].Decision
	}
}

// buildSpendings returns a Spending for each limit of the current command, which is already validated. It returns
// none if a limit is charged even when denied, or has both a FROM and an UNLESSBLOCKED address. first is the policy
// of the first limit.
func (s *loanSpender) buildSpendings(first *engine.Policy) []Spending {
	parsed, all := &s.ctx.scratchSpace.check, s.all[:0]
	for i := range parsed.Limits {
		l := &parsed.Limits[i]
		if l.Handling.Forces() || (len(l.Address) > 0 && parsed.UnlessBlocked != nil) {
			clear(all)
			return all[:0]
		}
		all = append(all, Spending{Policy: l.Policy, Key: l.Key, From: l.Address})
		if parsed.UnlessBlocked != nil && (l.CountsUnderRule() || !policy.IsInline(check.PolicyName(l.Policy))) { // an inline limit outside a rule has no overrides
			all[i].From, all[i].OnlyBlocks = parsed.UnlessBlocked, true
		}
		if l.CountsUnderRule() {
			all[i].Counter = l.Counter
		}
	}
	if s.ctx.cmd.check == check.CmdLimit && first.From.IsValid() { // canonicalize the address, so that its different spellings share one loan
		s.from = policy.AppendNetwork(s.from[:0], first.From)
		all[0].From = s.from
	}
	return all
}
