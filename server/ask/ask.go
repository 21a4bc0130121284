// Package ask submits commands to a store, and applies the failure mode if the store cannot decide. Every front end
// (RESP, HTTP, Envoy) goes through it.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
package ask

import (
	"bytes"
	"cmp"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/checkerr"
	"github.com/stint-dev/stint/server/internal/frame"
	"github.com/stint-dev/stint/server/internal/wiring"
	"github.com/stint-dev/stint/server/resp"
)

// Asker asks one store. Its exported fields are set before the first call; then any goroutine may use it.
type Asker struct {
	Store store.Store
	Table *command.Table // the table that the requests refer to

	// Failed, if not nil, is called for each command that gets an error because it was not decided.
	Failed func(cmd int32, reply []byte)
	// Took, if not nil, is called with the duration of each call of Limits.
	Took func(time.Duration)

	// Fields are the headers in the reply of CHECK.
	Fields answer.Fields

	// The rest is for a cluster or a sidecar, which cannot always decide.

	// Partial says that Store may decide a part of a batch, as a sidecar's or a router's does. Such a batch is Decided and has a
	// Why, and the other requests have the error CLUSTERDOWN or INDETERMINATE among its replies.
	Partial bool
	// Timeout is how long a Partial store waits for a leader or an upstream. If it is above 0, requests with IDs are sent
	// again after a failover.
	Timeout time.Duration
	// Troubled, if not nil, reports that an outage goes on although a batch was decided, as from a sidecar's loans.
	Troubled func() bool
	// Serving, if not nil, reports that the store can decide. With it, an outage also ends without a request.
	Serving func() bool
	// Excluded, if not nil, says why this node is no part of its deployment, or "". Then nothing reaches Store, and
	// commands get an error in every failure mode, so that their callers go to a node that decides.
	Excluded func() string
	// Provisional, if not nil, says why this node's rules may not be those of its cluster, or "". Then Enforce does not wait
	// for Store, which may lack their policies, and failure modes answer.
	Provisional func() string

	Mode  policy.FailMode  // answers decisions whose policy has no mode of its own
	Nodes func() int       // number of nodes that share each limit in mode local
	State *engine.Keyspace // as all nodes last agreed on it
	Clock func() int64     // times outages, unix ns
	Now   func() int64     // the time of decisions, unix ns; nil: Clock

	// Told, if not nil, remembers the blocks and bans in the store's replies, for a State that has none.
	Told *share.Denials
	// Rules, if not nil, are those of this node's files.
	Rules command.Rules
	// Older, if not nil, reports that the cluster's format level is below policy.RulesLevel.
	Older func() bool

	// File returns a policy from this node's policies file, for a node that knows no state yet; nil: there is
	// no file.
	File func(name []byte) *engine.Policy

	// Changed, if not nil, is called when an outage begins, with the reason, and when it ends, with the
	// number of commands that had no decision.
	Changed func(active bool, why string, answered int64)
	// Differs, if not nil, is called when a policy's own mode, which differs from Mode, answers for the first
	// time in an outage. It must not call the Asker.
	Differs func(policy string, mode policy.FailMode)

	// Refused, if not nil, is told of each key that a failure mode refuses.
	Refused func(db uint8, key []byte, mode policy.FailMode, waitMs int64)

	// Answered counts commands without a decision, by the mode that answered them. Unknown counts those that may
	// have been applied. Over HTTP and Envoy a mode answers those too, so both count them.
	Answered [policy.FailLocal + 1]atomic.Int64
	Unknown  atomic.Int64
	// Resent counts commands with IDs whose outcome was unknown, and that were decided by sending them again.
	Resent atomic.Int64

	// Wiring counts requests of misconfigured gateways, on all ports of the node.
	Wiring wiring.Errors
	// Errors counts the errors that checks get. The front ends report them.
	Errors checkerr.Errors

	outage       outage
	resentInVain atomic.Pointer[time.Time] // when resend last ran out of time
}

// Batch is a store.Batch that Ask can wait for. Make it with NewBatch, and reuse it.
type Batch struct {
	store.Batch

	// Applied says that something may have been applied that the client would repeat if it heard that this
	// batch was not. So it must not hear that. Ask sets Applied if the batch itself may have been applied.
	Applied bool

	// Modes, if not empty, has the failure modes that the caller chose for the policies of each request.
	// FailDefault leaves the choice to the policy.
	Modes [][]policy.FailMode

	// Fallback says that the caller can try another node. The answer of a failure mode to a request that was not
	// applied then comes in an array, after the text of the CLUSTERDOWN error.
	Fallback bool

	done  chan struct{}
	start int // of its replies in Out
}

// NewBatch makes an empty batch.
func NewBatch() *Batch {
	b := &Batch{done: make(chan struct{}, 1)}
	b.Done = func(*store.Batch) { b.done <- struct{}{} }
	return b
}

// Ask passes the batch to the store and waits for the decision. Then b.Out has a reply to each of b.Requests,
// which may be fewer than before. The outcome is about all of them:
//
//   - Decided: each has an answer, from the store or a failure mode.
//   - NotApplied: some replies are the error CLUSTERDOWN. Nothing was applied, so all may be sent again.
//   - Unknown: some replies are the error INDETERMINATE. Only requests with IDs may be sent again.
func (a *Asker) Ask(b *Batch) store.Outcome {
	// A sidecar resends for itself. Here, all of its callers would wait for one of them.
	if a.Timeout == 0 || b.Unrelated {
		a.run(b)
		return a.settle(b)
	}
	sent := time.Now()
	a.run(b)
	if b.Outcome == store.Unknown || (b.Outcome == store.Decided && b.Why != "") {
		a.resend(b, sent)
	}
	return a.settle(b)
}

// Exclusion is the result of Excluded, or "" without one.
func (a *Asker) Exclusion() string {
	if a.Excluded == nil {
		return ""
	}
	return a.Excluded()
}

// run passes the batch to the store and waits for it.
func (a *Asker) run(b *Batch) { a.runUnless(b, "") }

// runUnless is run, but with a refusal the batch is not applied, for that reason.
func (a *Asker) runUnless(b *Batch, refusal string) {
	b.Outcome, b.Why, b.start, b.Batch.Modes = store.Decided, "", len(b.Out), b.Modes
	if why := cmp.Or(a.Exclusion(), refusal); why != "" {
		b.Outcome = store.NotApplied
		b.SetReason(store.CauseOther.Reason(why))
	} else if !a.Store.Run(&b.Batch) {
		<-b.done
	}
}

// settle answers what the store has not decided.
func (a *Asker) settle(b *Batch) store.Outcome {
	switch b.Outcome {
	case store.Decided:
		if a.Told != nil {
			a.listen(b)
		}
		b.Applied = true
		if a.Partial && b.Why != "" {
			return a.settlePart(b)
		}
		a.decided()
		return store.Decided
	case store.NotApplied:
		if len(b.Requests) == 1 && b.Reason().Cause == store.CauseUnknownCommand {
			// No outage: the cluster is being upgraded, and decides the rest of the pipeline.
			a.fail(b, 0, "ERR "+b.Why)
			return store.Decided
		}
		return a.notApplied(b)
	}
	b.Applied = true
	outcome := store.Decided
	for i := range b.Requests {
		outcome = a.lost(b, i, command.ErrIndeterminate(b.Why), outcome)
	}
	return outcome
}

// lost answers request i, which may have been applied, with the error line. A known block or ban denies it instead,
// because callers may fail open after an error. It takes and returns the outcome of the batch so far.
func (a *Asker) lost(b *Batch, i int, line string, outcome store.Outcome) store.Outcome {
	a.Unknown.Add(1)
	if len(b.Modes) == 0 { // for a gateway, Undecided upholds blocks and bans, and applies the modes
		if out, denied := a.answer(&b.Requests[i], policy.FailError, b.Out); denied {
			b.Out = out
			return outcome
		}
	}
	a.fail(b, i, line)
	return store.Unknown
}

// notApplied answers a batch that was not applied at all. After the first CLUSTERDOWN all answers are the
// same, because some clients then send everything again.
func (a *Asker) notApplied(b *Batch) store.Outcome {
	a.begin(b.Why)
	outcome := store.Decided
	for i := range b.Requests {
		outcome = a.standIn(b, i, outcome)
	}
	return outcome
}

// standIn answers request i, which was not applied. It takes and returns the outcome of the batch so far.
func (a *Asker) standIn(b *Batch, i int, outcome store.Outcome) store.Outcome {
	r := &b.Requests[i]
	var modes []policy.FailMode
	if i < len(b.Modes) {
		modes = b.Modes[i]
	}
	how := a.how(r, modes)
	switch {
	case outcome != store.NotApplied && a.Exclusion() == "" && a.answerInto(b, r, how.mode):
	case b.Unrelated && b.Reason().Cause == store.CauseSomeKeys:
		how.mode = policy.FailError
		a.fail(b, i, command.ErrDown(b.Why))
	case b.Applied:
		how.mode, outcome = policy.FailError, store.Unknown
		a.fail(b, i, command.ErrIndeterminate(b.Why))
	default:
		how.mode, outcome = policy.FailError, store.NotApplied
		a.fail(b, i, command.ErrDown(b.Why))
	}
	a.count(how)
	return outcome
}

// answerInto appends the answer of a mode to the batch's replies, and reports whether it has one.
func (a *Asker) answerInto(b *Batch, r *store.Request, mode policy.FailMode) bool {
	w := resp.Writer{B: b.Out}
	if b.Fallback {
		w.Array(2)
		w.Simple(command.ErrDown(b.Why)) // some clients stop reading an array at an error
	}
	out, ok := a.answer(r, mode, w.B)
	if ok {
		b.Out = out
	}
	return ok
}

// settlePart answers those requests of a batch that a Partial store has not decided, and keeps the other replies.
func (a *Asker) settlePart(b *Batch) store.Outcome {
	replies, outcome := bytes.Clone(b.Out[b.start:]), store.Decided
	b.Out = b.Out[:b.start]
	for i := range b.Requests {
		reply := replies[:frame.Size(replies)]
		replies = replies[len(reply):]
		switch outcomeOf(reply) {
		case store.NotApplied:
			a.begin(b.Why)
			outcome = a.standIn(b, i, outcome)
		case store.Unknown:
			outcome = a.lost(b, i, string(reply[1:len(reply)-2]), outcome)
		default:
			b.Out = append(b.Out, reply...)
		}
	}
	return outcome
}

// outcomeOf returns what has become of a request with this reply of a Partial store.
func outcomeOf(reply []byte) store.Outcome {
	switch {
	case bytes.HasPrefix(reply, []byte("-CLUSTERDOWN ")):
		return store.NotApplied
	case bytes.HasPrefix(reply, []byte("-INDETERMINATE ")):
		return store.Unknown
	}
	return store.Decided
}

// fail replies an error to request i.
func (a *Asker) fail(b *Batch, i int, line string) {
	before := len(b.Out)
	w := resp.Writer{B: b.Out}
	w.Error(line)
	b.Out = w.B
	if a.Failed != nil {
		a.Failed(b.Requests[i].Cmd, b.Out[before:])
	}
}
