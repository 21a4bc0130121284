// Package dispatch submits commands to a store, and applies failure modes if the store cannot decide. Every front end
// (RESP, HTTP, Envoy) goes through it. Each job has a type:
//
//	dispatcher     passes a batch to the store, and replies to the requests that the store did not decide
//	resender       retries requests that have IDs after a failover
//	fallback       decides one request by blocks, bans and failure modes
//	blockCache     remembers the blocks and bans in an upstream's replies
//	outageTracker  records when outages begin and end, and counts the decisions of failure modes
//	policyLookup   finds policies and overrides in this node's local state
//	query          decides a check that arrived over HTTP or from Envoy
//	checkBatch     decides CHECK commands and renders their replies
package dispatch

import (
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/share"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
)

// Asker submits commands to one store, and holds this package's configuration and counters. Set its exported fields
// before the first call. After that it is safe for concurrent use.
type Asker struct {
	Store store.Store
	Table *command.Table // the command table that store.Request.Cmd indexes

	// Failed, if not nil, is called for each command that gets an error because it was not decided.
	Failed func(cmd int32, reply []byte)
	// Took, if not nil, is called with the duration of each batch of checks that Limits, Check or Enforce sends.
	Took func(time.Duration)

	// Fields selects the HTTP headers included in the reply to CHECK.
	Fields answer.Fields

	// Most of the remaining fields are needed only with Raft or in a sidecar, where the store can be unavailable.

	// Enqueue, if not nil, is the non-blocking variant of Store.Run that Submit uses. It cannot route to other
	// shards, so it is not used once Sharded returns true.
	Enqueue func(*store.Batch) bool
	Sharded func() bool
	// Partial means that Store may decide only some requests of a batch, as a sidecar or the shard router can. Such
	// a batch has the outcome Decided and a non-empty Why. The reply to each undecided request is the error
	// CLUSTERDOWN or INDETERMINATE.
	Partial bool
	// Timeout is how long a Partial store waits for a leader or an upstream. If it is above 0, requests with IDs are sent
	// again after a failover.
	Timeout time.Duration
	// Troubled, if not nil, reports whether an outage continues even though a batch was decided. For example, a
	// sidecar can decide from borrowed tokens while its upstream is down.
	Troubled func() bool
	// Serving, if not nil, reports whether the store can decide. It lets an outage end even if no request arrives.
	Serving func() bool
	// Excluded, if not nil, returns the reason why this node is not part of its deployment, or "". An excluded node
	// sends nothing to Store, and its failure modes allow nothing. Commands get an error instead, so that callers
	// fail over to a working node.
	Excluded func() string
	// Provisional, if not nil, returns the reason why this node's rules may differ from the cluster's, or "". While
	// the reason is not empty, Enforce skips Store and applies failure modes, because Store may lack the policies
	// that the rules name.
	Provisional func() string

	Mode  policy.FailMode  // default failure mode, for policies that do not set one
	Nodes func() int       // number of nodes that share each limit in the failure mode "local"
	State *engine.Keyspace // this node's copy of the last committed state
	Clock func() int64     // clock for tracking outages, unix ns
	Now   func() int64     // the time of decisions, unix ns; nil: Clock

	// Told, if not nil, caches the blocks and bans seen in the store's replies. A sidecar needs it, because its
	// State does not contain them.
	Told *share.Denials
	// Rules, if not nil, holds the rules from this node's files.
	Rules command.Rules

	// File, if not nil, looks up a policy in this node's policies file. It is needed while the node has no
	// replicated state yet.
	File func(name []byte) *engine.Policy

	// Changed, if not nil, is called when an outage begins, with the reason, and when it ends, with the number of
	// commands that failure modes answered meanwhile.
	Changed func(active bool, why string, answered int64)
	// Differs, if not nil, is called the first time in each outage that a policy applies a failure mode other than
	// Mode. It must not call the Asker.
	Differs func(policy string, mode policy.FailMode)

	// Refused, if not nil, is called for each key that a failure mode denies during an outage, except in a peek.
	Refused func(db uint8, key []byte, mode policy.FailMode, waitMs int64)

	// Answered counts the commands to which a failure mode was applied, indexed by mode. Unknown counts the
	// commands that the store may or may not have applied. A CHECK, HTTP or Envoy request with an unknown outcome
	// can also get a failure mode, and then appears in both counters.
	Answered [policy.FailLocal + 1]atomic.Int64
	Unknown  atomic.Int64
	// Resent counts commands with IDs whose outcome was unknown, and that were decided by sending them again.
	Resent atomic.Int64

	// Wiring counts requests of misconfigured gateways, on all ports of the node.
	Wiring check.WiringErrors
	// Errors counts the errors returned for checks. The front ends update it.
	Errors CheckErrors
	// UnknownTiers, if not nil, is shared with the store's command.Executor.
	UnknownTiers *check.UnknownTiers

	outage outageState
	resend resendState
}

// Exclusion returns the result of Excluded, or "" if Excluded is nil.
func (a *Asker) Exclusion() string {
	if a.Excluded == nil {
		return ""
	}
	return a.Excluded()
}

// decisionTime returns the current time for decisions, unix ns. A single node without a Raft log sets neither Now
// nor Clock. The result is then 0, which makes transactions use the keyspace's own time.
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
