package dispatch

import (
	"iter"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/check"
)

// This file counts and logs the errors that checks get, on every front end. Most clients and gateways fail open, so
// an overlong key or a misspelled policy would otherwise turn a limit off unnoticed.
//
// Errors are classified by their text, because nothing else is known about an error from a leader, another shard or
// an upstream.

type errorCause uint8

const (
	causeInvalid errorCause = iota
	causeInvalidKey
	causeUnknownPolicy
	causeUnknownCommand
	causeWrongType
	causeCrossSlot
	causeMemory
	causeScript
	causeNoAuth
	causeDenied
	causeUnavailable
	numErrorCauses
)

// errorCauses holds each cause's metric label and the advice to log. Causes without advice are not logged.
var errorCauses = [numErrorCauses]struct{ label, advice string }{
	causeInvalid:        {"invalid", "correct the request"},
	causeInvalidKey:     {"invalid_key", "a key must be 1 to 4096 bytes, including the policy name; reject empty keys and hash long ones"},
	causeUnknownPolicy:  {"unknown_policy", "create the policy with POLICY SET or --policies, or correct its name"},
	causeUnknownCommand: {"unknown_command", "stint does not support the command; docs/reference/redis.md lists the supported commands"},
	causeWrongType:      {"wrong_type", "the key holds another kind of value; give each limiter its own prefix"},
	causeCrossSlot:      {"cross_slot", "the keys of one command, script or transaction must be in one slot; give them the same hash tag, like {user42}:rpm and {user42}:tpm, and pass all of a script's keys as KEYS"},
	causeMemory:         {"memory", "nothing more can be stored; raise --max-memory, or wait for keys to expire"},
	causeScript:         {"script", "a script has failed; custom error messages are not logged, because they may contain secrets"},
	causeNoAuth:         {"no_auth", "the client omitted a required password, or sent a password although none is configured"},
	causeDenied:         {"denied", ""},      // already logged by the ACL log, with the user name
	causeUnavailable:    {"unavailable", ""}, // the outage is logged when it begins and ends
}

// causePrefixes maps error prefixes to causes. Any other error counts as an invalid request or a script error.
var causePrefixes = []struct {
	text  string
	cause errorCause
}{
	{"ERR invalid key ", causeInvalidKey}, {"ERR a key has ", causeInvalidKey},
	{"ERR unknown policy ", causeUnknownPolicy}, {"ERR unknown rule ", causeUnknownPolicy},
	{"ERR unknown command ", causeUnknownCommand}, {"ERR Unknown Redis command ", causeUnknownCommand},
	{"WRONGTYPE ", causeWrongType}, {"CROSSSLOT ", causeCrossSlot}, {"OOM ", causeMemory}, {"NOAUTH ", causeNoAuth}, {"ERR AUTH ", causeNoAuth},
	{"NOPERM ", causeDenied}, {"WRONGPASS ", causeDenied}, {"CLUSTERDOWN ", causeUnavailable}, {"INDETERMINATE ", causeUnavailable},
}

func classifyError(line string) errorCause {
	for _, b := range causePrefixes {
		if strings.HasPrefix(line, b.text) {
			return b.cause
		}
	}
	return causeInvalid
}

// warnInterval is the minimum time between two warnings for the same cause.
const warnInterval = time.Minute

// CheckErrors counts failed checks by cause. The zero value is ready, and safe for concurrent use.
type CheckErrors struct {
	Log *slog.Logger // logs command errors; if nil, they are only counted
	// UnknownPolicies, if not nil, records the policies named in "unknown policy" errors.
	UnknownPolicies *check.UnknownPolicies

	byCause [numErrorCauses]struct {
		count  atomic.Int64
		warned atomic.Pointer[time.Time]
	}
}

// countAndGetLogger counts an error, and returns a logger if a warning is due, or nil otherwise. Warnings are
// rate-limited per cause, so that a frequent cause does not hide the others.
func (e *CheckErrors) countAndGetLogger(logger *slog.Logger, c errorCause) *slog.Logger {
	counter := &e.byCause[c]
	n, last := counter.count.Add(1), counter.warned.Load()
	if logger == nil || errorCauses[c].advice == "" || (last != nil && time.Since(*last) < warnInterval) {
		return nil
	}
	if now := time.Now(); !counter.warned.CompareAndSwap(last, &now) {
		return nil
	}
	return logger.With("check_error", errorCauses[c].label, "count", n)
}

func logWarning(log *slog.Logger, c errorCause, attrs ...any) {
	log.Warn("a check got an error, so a caller that fails open is not limited: "+errorCauses[c].advice, attrs...)
}

// Request counts and logs the error, if any, of an HTTP or Envoy request. The text of err is a command's error
// reply, with or without the ERR prefix.
func (e *CheckErrors) Request(logger *slog.Logger, err error, via, client string) {
	if err == nil {
		return
	}
	line := err.Error()
	c := classifyError(line)
	if c == causeInvalid {
		c = classifyError("ERR " + line)
	}
	e.UnknownPolicies.NoteError(line)
	if log := e.countAndGetLogger(logger, c); log != nil {
		logWarning(log, c, "via", via, "client", client, "error", redact(line, c))
	}
}

// quoted matches a client's text in an error: see policy.Quote. Net/http and encoding/json use double quotes.
var quoted = regexp.MustCompile(`\B'(?:[^'\\]|\\.)*'(?:\.\.\.)?|"(?:[^"\\]|\\.)*"`)

const redacted = "(redacted)"

// redact removes the client's text from an error, because keys are often secret tokens. An error about an unknown
// policy is returned unchanged.
func redact(line string, c errorCause) string {
	if c == causeUnknownPolicy {
		return line
	}
	return quoted.ReplaceAllLiteralString(line, redacted)
}

// All yields the label and count of every cause, including zero counts.
func (e *CheckErrors) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for c := range errorCauses {
			if !yield(errorCauses[c].label, e.byCause[c].count.Load()) {
				return
			}
		}
	}
}
