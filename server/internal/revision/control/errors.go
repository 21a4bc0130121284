package control

// Code says what a program can do about an Error.
type Code string

// The codes. They are sent between nodes. After all but Unclear nothing has changed.
const (
	Invalid     Code = "invalid"     // a file or an argument is wrong
	Conflict    Code = "conflict"    // the current revision is not that of Change.If
	Unconfirmed Code = "unconfirmed" // the change needs Change.Confirmed
	Upgrading   Code = "upgrading"   // some node runs a release without revisions
	Unavailable Code = "unavailable" // there is no leader; a retry may succeed
	Unclear     Code = "unclear"     // the change may have been made, or still be
)

// Error is every error of a Controller. Its text is for operators, and may have several lines.
type Error struct {
	Code Code   `json:"code"`
	Text string `json:"text"`
}

func (e *Error) Error() string { return e.Text }

var (
	errNoLeader  = &Error{Unavailable, "the configuration needs a leader, with shards that of shard 1, and none can be reached: the nodes are no majority, or are about to elect one"}
	errUpgrading = &Error{Upgrading, "revisions begin when every node of every shard runs this version of stint: until then, nodes use their own files"}
)

func invalidError(err error) *Error { return &Error{Invalid, err.Error()} }

// toError returns err as an Error, or nil.
func toError(err error) *Error {
	if e, ok := err.(*Error); ok || err == nil {
		return e
	}
	return invalidError(err)
}

// hasCode reports whether err is an Error with that code.
func hasCode(err error, code Code) bool { return err != nil && toError(err).Code == code }
