package control

// Code classifies an Error, so that programs can decide how to react.
type Code string

// The error codes, which are part of the node protocol. Every code except Unclear guarantees that nothing has
// changed.
const (
	Invalid     Code = "invalid"     // a file or an argument is wrong
	Conflict    Code = "conflict"    // the current revision does not match Change.If
	Unconfirmed Code = "unconfirmed" // the change needs Change.Confirmed
	Upgrading   Code = "upgrading"   // some node runs a release that is too old for this change
	Unavailable Code = "unavailable" // there is no leader, or the node cannot take the request now; a retry may succeed
	Unclear     Code = "unclear"     // indeterminate: the change may have been committed, or may still be committed
)

// Error is a Controller error with a Code. Its text is for operators, and may have several lines.
type Error struct {
	Code Code   `json:"code"`
	Text string `json:"text"`
}

func (e *Error) Error() string { return e.Text }

var (
	errNoLeader  = &Error{Unavailable, "the configuration needs a leader (shard 1's, if sharded), but none is reachable: there is no quorum, or an election is in progress"}
	errUpgrading = &Error{Upgrading, "some nodes of the cluster run a release that is too old for this request: upgrade them first"}
)

func invalidError(err error) *Error { return &Error{Invalid, err.Error()} }

// toError converts err to an *Error, and returns nil for nil. An error of another type gets the code Invalid.
func toError(err error) *Error {
	if e, ok := err.(*Error); ok || err == nil {
		return e
	}
	return invalidError(err)
}

// hasCode reports whether err has the given code. An error that is not an *Error counts as Invalid.
func hasCode(err error, code Code) bool { return err != nil && toError(err).Code == code }
