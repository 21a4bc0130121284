package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// writeJSON sends v as JSON, with status 200.
func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // an error only means that the client has disconnected
}

// allowMethods reports whether the request has one of the methods. If not, it writes a 405 response.
func allowMethods(w http.ResponseWriter, r *http.Request, methods ...string) bool {
	if slices.Contains(methods, r.Method) {
		return true
	}
	w.Header().Set("Allow", strings.Join(methods, ", "))
	methods = slices.DeleteFunc(methods, func(m string) bool { return m == http.MethodHead })
	reject(w, http.StatusMethodNotAllowed, "Want "+strings.Join(methods, " or ")+".")
	return false
}

// handleCheckError counts the error of a check, if any. If the error leaves no decision, it writes an error
// response and returns true.
func (h *Handler) handleCheckError(w http.ResponseWriter, r *http.Request, cause error, t dispatch.Terms) bool {
	if cause == nil {
		return false
	}
	h.Asker.Errors.Request(h.Log, cause, "http", r.RemoteAddr)
	switch e, ok := errors.AsType[*dispatch.Error](cause); {
	case !ok || e.Down:
		return false
	case t == dispatch.Terms{}: // a check without options gets 400, because clients that predate request IDs expect no other error status
		reject(w, http.StatusBadRequest, e.Text)
	default:
		writeAskError(w, e)
	}
	return true
}

// rejectMalformed counts a check that cannot be parsed, and responds with 400.
func (h *Handler) rejectMalformed(w http.ResponseWriter, r *http.Request, detail string) {
	h.Asker.Errors.Request(h.Log, errors.New(detail), "http", r.RemoteAddr)
	reject(w, http.StatusBadRequest, detail)
}

// writeAskError writes the error response for err, which must be an *dispatch.Error.
func writeAskError(w http.ResponseWriter, err error) {
	e, _ := errors.AsType[*dispatch.Error](err)
	switch code := e.Code(); code {
	case check.CodeCostMismatch, check.CodeAlreadySettled:
		writeProblem(w, http.StatusConflict, code, e.Text)
	case check.CodeNotUpgraded:
		writeProblem(w, http.StatusNotImplemented, code, "A node runs a release that is too old for this request: upgrade all of them. The error was: "+e.Text)
	case check.CodeUnavailable, check.CodeOutcomeUnknown:
		w.Header().Set("Retry-After", "1")
		writeProblem(w, http.StatusServiceUnavailable, code, "Send the same request again. The error was: "+e.Text)
	default:
		reject(w, http.StatusBadRequest, e.Text)
	}
}

// reject writes an error response without an error code, for cases where the HTTP status is specific enough.
func reject(w http.ResponseWriter, status int, detail string) { writeProblem(w, status, "", detail) }

// writeProblem sends a problem document of RFC 9457.
func writeProblem(w http.ResponseWriter, status int, code check.Code, detail string) {
	sendProblem(w, status, encodeProblem(status, code, detail))
}

// problem has the members that all problem documents share.
type problem struct {
	Title  string     `json:"title"`
	Status int        `json:"status"`
	Detail string     `json:"detail"`
	Code   check.Code `json:"code,omitempty"`
}

func newProblem(status int, code check.Code, detail string) problem {
	return problem{Title: http.StatusText(status), Status: status, Detail: detail, Code: code}
}

func encodeProblem(status int, code check.Code, detail string) []byte {
	text, _ := json.Marshal(newProblem(status, code, detail)) // cannot fail: only strings and a number
	return text
}

func sendProblem(w http.ResponseWriter, status int, text []byte) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_, _ = w.Write(append(text, '\n'))
}
