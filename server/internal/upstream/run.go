package upstream

import (
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/resp"
)

// How many bytes of commands are enough for one batch. All clients share one pipeline to the upstream. So once window
// bytes wait in it, which keeps the upstream busy, each batch adds only a command or two, and the session sends the rest
// later. A quiet client then waits for that much of every other connection, however deep their pipelines are.
const (
	maxForwarded = 1 << 20
	window       = 256 << 10
	crowdedShare = 64
)

// work is the memory of one batch.
type work struct {
	call  *call
	gaps  []gap
	local []byte // a copy of the replies that were made here

	spend     func(r *store.Request, out []byte) (reply []byte, answered bool)
	requests  []borrow.Request // of take
	addresses []askedAddress   // in the order of gaps
}

// gap is a request that is forwarded.
type gap struct {
	request     int // in the batch
	at          int // where its reply belongs among those that were made here
	first, last int // its commands in the call; several for a transaction

	call *call // that has its reply
	node *node // to which that was sent; nil: it was not
}

// missesShard reports whether the request has failed on a node that still decides the keys of other shards.
func (g gap) missesShard() bool {
	return causeOf(errorOf(g.call.reply(g.last))) == store.CauseSomeKeys
}

func (s *Store) newWork() *work {
	w := &work{call: newCall()}
	w.spend = s.table.Spender(s.o.Keyspace, func(all []command.Spending) bool { return s.take(w, all) })
	return w
}

// Run decides what it can from loans, and forwards the rest as one pipeline. It waits for that, so it must not run on
// an event loop.
func (s *Store) Run(b *store.Batch) bool {
	w := s.works.Get().(*work)
	start, head := len(b.Out), &b.Requests[0]
	continued := b.Continued
	enough := maxForwarded
	if s.unanswered.Load() >= window {
		enough = crowdedShare
	}
	for i := range b.Requests {
		r := &b.Requests[i]
		if r.DB != head.DB || r.Proto != head.Proto || len(w.call.commands) > enough || len(b.Out)-start > store.ReplyBytes {
			b.Requests = b.Requests[:i]
			continued = true
			break
		}
		s.place(w, b, i, start)
	}
	switch {
	case len(w.gaps) == 0:
	case s.isEnforce(b) && s.lacksEnforce():
		b.Outcome = store.NotApplied
		b.SetReason(whyLacksEnforce)
	default:
		asked := time.Now()
		s.failover(w, b, s.exchange(w.call, head.DB, head.Proto))
		s.clearAddresses(w, b, asked)
		s.fill(w, b, start, continued)
	}
	if cap(w.call.commands)+cap(w.call.replies)+cap(w.local) <= maxKept {
		w.call.reset()
		clear(w.gaps)
		clear(w.addresses)
		w.gaps, w.addresses = w.gaps[:0], w.addresses[:0]
		s.works.Put(w)
	}
	return true
}

// place answers request i, or adds it to the call. The batch's replies begin at start.
func (s *Store) place(w *work, b *store.Batch, i, start int) {
	r, first, addresses := &b.Requests[i], w.call.count, len(w.addresses)
	var answered bool
	b.Out, answered = w.spend(r, b.Out)
	if answered {
		return
	}
	refusal := s.Refusal(s.table.All[r.Cmd], r.Args, false)
	if refusal == "" {
		refusal = s.encode(w.call, r)
	}
	if refusal != "" {
		w.addresses = slices.Delete(w.addresses, addresses, len(w.addresses)) // it gets no gap
		before := len(b.Out)
		b.Out = appendError(b.Out, refusal)
		s.failed(r.Cmd, b.Out[before:])
		return
	}
	w.call.grants = w.call.grants || s.table.All[r.Cmd].Name == "grant"
	w.gaps = append(w.gaps, gap{request: i, at: len(b.Out) - start, first: first, last: w.call.count - 1})
}

// fill puts the upstream's replies among those that were made here. continued says that more of the pipeline follows.
func (s *Store) fill(w *work, b *store.Batch, start int, continued bool) {
	w.local, b.Out = append(w.local[:0], b.Out[start:]...), b.Out[:start]
	var outcomes [store.Unknown + 1]int
	done := 0
	for _, g := range w.gaps {
		b.Out, done = append(b.Out, w.local[done:g.at]...), g.at
		outcome, why := s.judge(g, b)
		outcomes[outcome]++
		if outcome == store.Decided {
			reply, why := splitFallback(g.call.reply(g.last))
			if why != nil {
				s.avoid(g.node, why)
				s.countFallback(&b.Requests[g.request], reply)
			} else {
				s.observe(reply)
			}
			b.Out = append(b.Out, reply...)
			if reply[0] == '-' {
				s.failed(b.Requests[g.request].Cmd, reply)
			}
		} else {
			b.SetReason(why)
			if outcome == store.NotApplied {
				b.Out = appendError(b.Out, command.ErrDown(b.Why))
			} else {
				b.Out = appendError(b.Out, command.ErrIndeterminate(b.Why))
			}
		}
	}
	b.Out = append(b.Out, w.local[done:]...)
	s.forwarded.Add(int64(outcomes[store.Decided]))
	if outcomes[store.NotApplied] == len(b.Requests) && continued && w.gaps[len(w.gaps)-1].missesShard() {
		return // NotApplied would end the pipeline, also for the keys of other shards
	}
	for _, all := range [...]store.Outcome{store.NotApplied, store.Unknown} {
		if outcomes[all] == len(b.Requests) {
			b.Outcome, b.Out = all, b.Out[:start]
		}
	}
}

// judge says what has become of a forwarded request, and why it was not decided.
func (s *Store) judge(g gap, b *store.Batch) (store.Outcome, store.Reason) {
	call, n := g.call, g.node
	reply := call.reply(g.last)
	switch _, undecided := splitFallback(reply); {
	case n == nil:
		return store.NotApplied, reasonOf(call.err)
	case reply == nil:
		return store.Unknown, reasonOf(call.err)
	case b.Resent && undecided != nil:
		s.avoid(n, undecided)
		return store.NotApplied, reasonOf(n.blame(undecided))
	case b.Resent && s.table.All[b.Requests[g.request].Cmd].Name == "limitall" && hasFailureMode(reply):
		return store.Unknown, store.CauseSomeKeys.Reason("a failure mode of the upstream has answered")
	case reply[0] != '-':
		return store.Decided, store.Reason{}
	}
	err := errorOf(reply)
	ran := false // a command of a transaction has run by itself, because MULTI was refused
	for i := g.first; i <= g.last; i++ {
		if inner := errorOf(call.reply(i)); isDenial(inner) {
			s.report(inner)
		} else if i > g.first && errorOf(call.reply(g.first)) != nil {
			ran = ran || inner == nil || isUnknown(inner)
		}
	}
	if isDown(err) {
		s.avoid(n, err)
	}
	switch text := err.Error(); {
	case ran:
		return store.Unknown, reasonOf(n.blame(errorOf(call.reply(g.first))))
	case isUnknown(err):
		return store.Unknown, reasonOf(n.blame(err))
	case isDown(err):
		return store.NotApplied, reasonOf(n.blame(err))
	case isDenial(err) && s.table.All[b.Requests[g.request].Cmd].Policies != nil:
		s.deniedAt.Store(new(time.Now()))
		return store.NotApplied, reasonOf(n.blame(err))
	case s.isEnforce(b) && strings.HasPrefix(text, "ERR unknown command"):
		n.lacksEnforce.Store(true)
		return store.NotApplied, whyLacksEnforce
	case s.isEnforce(b) && causeOf(err) == store.CauseUnknownCommand:
		return store.NotApplied, whyLacksEnforce // not remembered: the leader may change while this node stays
	}
	return store.Decided, store.Reason{}
}

func reasonOf(err error) store.Reason { return store.CauseOther.Reason(err.Error()) }

// whyLacksEnforce has the cause that makes ask.Asker do without ENFORCE.
var whyLacksEnforce = store.CauseUnknownCommand.Reason(" ENFORCE: the upstream is of an older release")

// isEnforce reports whether a batch is a gateway's request.
func (s *Store) isEnforce(b *store.Batch) bool {
	return len(b.Requests) == 1 && s.table.All[b.Requests[0].Cmd].Name == "enforce"
}

func (s *Store) lacksEnforce() bool {
	n := s.route.Load().node
	return n != nil && n.lacksEnforce.Load()
}

func appendError(out []byte, line string) []byte {
	w := resp.Writer{B: out}
	w.Error(line)
	return w.B
}
