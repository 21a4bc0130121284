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

// This file has what a sidecar needs to know of the words of commands, so that it parses none itself.

// QueueOf returns the commands of an EXEC that a Transaction has made. ok is false if that has anything else: a
// watched key, or a reply of the session.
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

// Spending is one limit of a request that only takes tokens from buckets, in the words of BORROW.
type Spending struct {
	Policy, Key   []byte
	Counter, From []byte // may be empty
	OnlyBlocks    bool   // From is the address of UNLESSBLOCKED
	Cost          int64
	engine.Decision
}

// Spender returns a function that answers LIMIT, LIMITALL and ENFORCE from loans, and appends the reply to out. It
// is for one goroutine at a time. state has the policies.
//
// take is called at most once for a request, with all of its limits. It decides on all of them and sets their
// Decision, or takes nothing and returns false. So a request that is not answered can be sent to a server whole.
func (t *Table) Spender(state *engine.Keyspace, take func([]Spending) bool) func(r *store.Request, out []byte) (reply []byte, answered bool) {
	return (&loanSpender{table: t, state: state, take: take}).replyFromLoans
}

// loanSpender is the Decider of Spender. The commands run as usual, so they check their words and write their replies
// themselves. If nothing was taken, the reply is dropped.
type loanSpender struct {
	Decider // nil: these commands call no other method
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

// anyRule stands for the record of a rule, which only the server has. With it ENFORCE counts under the rule's key as
// the server does, and so finds the limits that share one. It has no algorithm, so LIMIT @rule is never answered.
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
		s.spend(one[:])
	}
	return one[0].Decision, nil
}

func (s *loanSpender) LimitAll(all []engine.Request) (refused int, err error) {
	s.spend(all)
	for i := range all {
		if s.taken && all[i].Reason.Refuses() {
			return i, nil
		}
	}
	return -1, nil
}

// spend decides requests if they are all that the command has, one for each of its limits.
func (s *loanSpender) spend(requests []engine.Request) {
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

// buildSpendings returns the limits of the current command, whose words are valid, or none if a cost is owed or there are
// two addresses. first is the policy of the first one.
func (s *loanSpender) buildSpendings(first *engine.Policy) []Spending {
	parsed, all := &s.ctx.scratchSpace.check, s.all[:0]
	for i := range parsed.Limits {
		l := &parsed.Limits[i]
		if l.Handling.Forces() || (len(l.Address) > 0 && parsed.UnlessBlocked != nil) {
			clear(all)
			return all[:0]
		}
		all = append(all, Spending{Policy: l.Policy, Key: l.Key, From: l.Address})
		if parsed.UnlessBlocked != nil && (l.CountsUnderRule() || !policy.IsInline(check.PolicyName(l.Policy))) { // others have no overrides
			all[i].From, all[i].OnlyBlocks = parsed.UnlessBlocked, true
		}
		if l.CountsUnderRule() {
			all[i].Counter = l.Counter
		}
	}
	if s.ctx.cmd.check == check.CmdLimit && first.From.IsValid() { // one spelling, so that an address has one loan
		s.from = policy.AppendNetwork(s.from[:0], first.From)
		all[0].From = s.from
	}
	return all
}
