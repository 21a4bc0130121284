package rules

import (
	"sync/atomic"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
)

// This file counts what each rule decides on this node, and describes the rules for metrics and the admin UI.

// Result is one rule's decision on a request. Another rule may deny a request that this rule allows.
type Result uint8

// The possible results of a rule's decision.
const (
	ResultAllowed   Result = iota
	ResultDenied           // denied for any reason, including failing closed
	ResultShadow           // the rule would have denied the request, but is not enforced
	ResultUndecided        // no decision was made, and the failure mode "open" or "error" applied
	NumResults
)

// String returns the value of the metric's label.
func (r Result) String() string { return [...]string{"allowed", "denied", "shadow", "undecided"}[r] }

// ResultOf classifies the reply for one limit.
func ResultOf(l *answer.Limit) Result {
	switch check.Reason(l.Reason) {
	case check.ReasonOpen, check.ReasonError:
		return ResultUndecided
	case check.ReasonShadow:
		return ResultShadow
	}
	if l.Allowed {
		return ResultAllowed
	}
	return ResultDenied
}

// CounterLabels identify a rule's counters. They contain neither the rule's line number nor its limit, so that the
// counters survive edits.
type CounterLabels struct{ Name, Match string }

// Counters are the counts of one rule.
type Counters struct {
	CounterLabels
	Matches   atomic.Int64
	Decisions [NumResults]atomic.Int64
}
