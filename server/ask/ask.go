// Package ask submits commands to a store, and applies failure modes if the store cannot decide. Every front end
// (RESP, HTTP, Envoy) goes through it. Each job has a type:
//
//	dispatcher     passes a batch to the store, and answers the requests that it has not decided
//	resender       sends requests with IDs again after a failover
//	fallback       decides one request by blocks, bans and failure modes
//	blockCache     remembers the blocks and bans in an upstream's replies
//	outageTracker  records when outages begin and end, and what failure modes have answered
//	policyLookup   finds policies and overrides as this node knows them
//	query          decides a typed check for HTTP and Envoy
//	checkBatch     decides CHECK commands and renders their replies
//
// Applications should not import it: it is a part of the server, which package embedded runs.
package ask

import (
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/checkerr"
)

// Asker submits commands to one store. It holds the configuration and the counters that the types of this package work
// with. Its exported fields are set before the first call; then any goroutine may use it.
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

	// Enqueue, if not nil, is Store.Run for Submit, and never waits. It cannot route, so it is not used once Sharded.
	Enqueue func(*store.Batch) bool
	Sharded func() bool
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

	// BeforePlans, if not nil, reports that the cluster or the upstream is below policy.PlansLevel. It may wait.
	BeforePlans func() bool

	// BeforeOverage, if not nil, reports that the cluster is below policy.OverageLevel.
	BeforeOverage func() bool

	// File returns a policy from this node's policies file, for a node that knows no state yet; nil: there is
	// no file.
	File func(name []byte) *engine.Policy

	// Changed, if not nil, is called when an outage begins, with the reason, and when it ends, with the
	// number of commands that had no decision.
	Changed func(active bool, why string, answered int64)
	// Differs, if not nil, is called when a policy's own mode, which differs from Mode, answers for the first
	// time in an outage. It must not call the Asker.
	Differs func(policy string, mode policy.FailMode)

	// Refused, if not nil, is told of each key that a failure mode denies.
	Refused func(db uint8, key []byte, mode policy.FailMode, waitMs int64)

	// Answered counts commands without a decision, by the mode that answered them. Unknown counts those that may
	// have been applied. Over HTTP and Envoy a mode answers those too, so both count them.
	Answered [policy.FailLocal + 1]atomic.Int64
	Unknown  atomic.Int64
	// Resent counts commands with IDs whose outcome was unknown, and that were decided by sending them again.
	Resent atomic.Int64

	// Wiring counts requests of misconfigured gateways, on all ports of the node.
	Wiring check.WiringErrors
	// Errors counts the errors that checks get. The front ends report them.
	Errors checkerr.Errors
	// UnknownTiers, if not nil, is shared with the store's command.Executor.
	UnknownTiers *check.UnknownTiers

	outage outageState
	resend resendState
}

// Exclusion is the result of Excluded, or "" without one.
func (a *Asker) Exclusion() string {
	if a.Excluded == nil {
		return ""
	}
	return a.Excluded()
}

// decisionTime is the time of decisions, unix ns. A single node has no clock here, and takes that of its state.
func (a *Asker) decisionTime() int64 {
	switch {
	case a.Now != nil:
		return a.Now()
	case a.Clock != nil:
		return a.Clock()
	}
	return 0
}

// checkCommandOf returns which kind of check a request is, if any.
func checkCommandOf(t *command.Table, r *store.Request) check.Command {
	return check.CommandNamed(t.All[r.Cmd].Name)
}
