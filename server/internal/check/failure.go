package check

import "github.com/stint-dev/stint/engine/policy"

// This file is the rule for limits that the store has not decided, on every protocol:
//
//  1. Blocks, bans and exemptions need no counter, so they come first.
//  2. Each other limit follows its own failure mode: see Failure.Mode.
//  3. A denial outranks an error, because callers may fail open after an error: see Verdict.

// PartlyCharged ends the error OOM of a LIMITALL on several shards, if some had charged it before another ran out of memory.
const PartlyCharged = " (its limits on other shards are charged)"

// Failure is why a limit was not decided.
type Failure uint8

// The failures.
const (
	NotApplied Failure = iota // there is no quorum, shard or upstream, and the request has certainly not been charged
	LostReply                 // the store may have charged it
	NoRoom                    // the store works, but lacks memory for the key, or the policy
	Excluded                  // this node is no part of its deployment
)

// Mode returns the failure mode that answers a limit whose rule, policy or server has chosen one. shadow says that the
// limit denies nobody.
func (f Failure) Mode(chosen policy.FailMode, shadow bool) policy.FailMode {
	mode := chosen
	switch {
	case chosen == policy.FailLocal && f == NotApplied:
		return chosen // the share still counts what a shadow would deny
	case shadow:
		mode = policy.FailOpen
	case chosen == policy.FailLocal:
		// A share would add to what the store may have charged, need the memory that is lacking, or be one too many.
		mode = policy.FailClosed
	}
	if mode == policy.FailOpen && f == Excluded { // the error sends the caller to a node that decides
		return policy.FailError
	}
	return mode
}

// Verdict is what becomes of a request. That of a check is the highest of those of its limits.
type Verdict uint8

// The verdicts, in rising rank.
const (
	Allow Verdict = iota
	Fail          // the caller gets the error
	Deny
)

// VerdictOf returns the verdict of one limit.
func VerdictOf(denies bool, reason Reason) Verdict {
	switch {
	case denies:
		return Deny
	case reason == ReasonError:
		return Fail
	}
	return Allow
}

// modeRanks orders the failure modes by the verdict that they can reach.
var modeRanks = [...]uint8{policy.FailOpen: 1, policy.FailError: 2, policy.FailLocal: 3, policy.FailClosed: 4}

// HigherMode returns the mode for a counter that two limits share.
func HigherMode(a, b policy.FailMode) policy.FailMode {
	if modeRanks[b] > modeRanks[a] {
		return b
	}
	return a
}
