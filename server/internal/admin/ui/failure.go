package ui

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/stint-dev/stint/server/operate"
)

// failure is the body of an error response. The UI displays Error, and branches on the other fields.
type failure struct {
	Error     string   `json:"error"`
	Denied    bool     `json:"denied,omitempty"`    // the user's ACL forbids the request
	Changed   bool     `json:"changed,omitempty"`   // see errChanged
	Questions []string `json:"questions,omitempty"` // see unconfirmedError
	Outcome   outcome  `json:"outcome,omitempty"`   // see incompleteError; empty if nothing has changed
}

// describeFailure returns the response for an error of package operate, or of a change.
func describeFailure(err error) (status int, body failure) {
	body = failure{Error: err.Error(), Changed: errors.Is(err, errChanged)}
	if incomplete, ok := errors.AsType[incompleteError](err); ok {
		body.Outcome = incomplete.outcome
	}
	body.Questions, _ = errors.AsType[unconfirmedError](err)
	reply, isReply := errors.AsType[operate.Error](err)
	body.Denied = strings.HasPrefix(string(reply), "NOPERM")
	if body.Outcome == "" && strings.HasPrefix(string(reply), "INDETERMINATE") { // of a read, so the reply's "outcome unknown" would mislead
		body.Error = "the server has not replied in time"
	}
	switch {
	case body.Denied:
		return http.StatusForbidden, body
	case isReply && !strings.HasPrefix(string(reply), "ERR"):
		return http.StatusServiceUnavailable, body
	}
	return http.StatusBadRequest, body
}

// writeError writes an error response that has only a message.
func writeError(w http.ResponseWriter, status int, message string) {
	writeFailure(w, status, failure{Error: message})
}

func writeFailure(w http.ResponseWriter, status int, f failure) {
	if status == http.StatusUnauthorized { // RFC 9110 requires a challenge; Bearer opens no dialog in browsers
		w.Header().Set("WWW-Authenticate", `Bearer realm="stint"`)
	}
	body, _ := json.Marshal(f)
	writeJSONBody(w, status, body)
}
