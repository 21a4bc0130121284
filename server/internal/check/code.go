package check

// Code tells a program what an error means for its request. The HTTP API sends these words, so they never change.
type Code string

// The codes.
const (
	CodeInvalid        Code = "invalid"         // not sent, because status 400 says it
	CodeCostMismatch   Code = "cost_mismatch"   // the ID is that of a request with another cost
	CodeAlreadySettled Code = "already_settled" // the ID's cost is final
	CodeNotUpgraded    Code = "not_upgraded"    // a node is too old for the request
	CodeUnavailable    Code = "unavailable"     // it was not decided
	CodeOutcomeUnknown Code = "outcome_unknown" // it may have been applied
)
