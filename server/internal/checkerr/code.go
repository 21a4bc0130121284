package checkerr

// Code tells a program what an error means for its request. The HTTP API sends these words, so they never change.
type Code string

// The codes.
const (
	Invalid        Code = "invalid"         // not sent, because status 400 says it
	CostMismatch   Code = "cost_mismatch"   // the ID is that of a request with another cost
	AlreadySettled Code = "already_settled" // the ID's cost is final
	NotUpgraded    Code = "not_upgraded"    // a node is too old for the request
	Unavailable    Code = "unavailable"     // it was not decided
	OutcomeUnknown Code = "outcome_unknown" // it may have been applied
)
