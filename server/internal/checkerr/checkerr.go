// Package checkerr counts and logs the errors that checks get, on every front end. Most clients and gateways fail
// open, so an overlong key or a misspelled policy would otherwise turn a limit off unnoticed.
//
// Errors are classified by their text, because nothing else is known about an error from a leader, another shard or
// an upstream.
package checkerr

import (
	"iter"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/check"
)

type cause uint8

const (
	invalid cause = iota
	invalidKey
	unknownPolicy
	unknownCommand
	wrongType
	crossSlot
	memory
	script
	noAuth
	denied
	unavailable
	numCauses
)

// causes holds each cause's metric label and the advice to log. Causes without advice are not logged.
var causes = [numCauses]struct{ label, advice string }{
	invalid:        {"invalid", "correct the request"},
	invalidKey:     {"invalid_key", "a key must be 1 to 4096 bytes, including the policy name; reject empty keys and hash long ones"},
	unknownPolicy:  {"unknown_policy", "create the policy with POLICY SET or --policies, or correct its name"},
	unknownCommand: {"unknown_command", "stint does not support the command; docs/reference/redis.md lists the supported commands"},
	wrongType:      {"wrong_type", "the key holds another kind of value; give each limiter its own prefix"},
	crossSlot:      {"cross_slot", "the keys of one command, script or transaction must be in one slot; give them the same hash tag, like {user42}:rpm and {user42}:tpm, and pass all of a script's keys as KEYS"},
	memory:         {"memory", "nothing more can be stored; raise --max-memory, or wait for keys to expire"},
	script:         {"script", "a script has failed; custom error messages are not logged, because they may contain secrets"},
	noAuth:         {"no_auth", "the client omitted a required password, or sent a password although none is configured"},
	denied:         {"denied", ""},      // already logged by the ACL log, with the user name
	unavailable:    {"unavailable", ""}, // the outage is logged when it begins and ends
}

// causePrefixes maps error prefixes to causes. Any other error counts as an invalid request or a script error.
var causePrefixes = []struct {
	text  string
	cause cause
}{
	{"ERR invalid key ", invalidKey}, {"ERR a key has ", invalidKey},
	{"ERR unknown policy ", unknownPolicy}, {"ERR unknown rule ", unknownPolicy},
	{"ERR unknown command ", unknownCommand}, {"ERR Unknown Redis command ", unknownCommand},
	{"WRONGTYPE ", wrongType}, {"CROSSSLOT ", crossSlot}, {"OOM ", memory}, {"NOAUTH ", noAuth}, {"ERR AUTH ", noAuth},
	{"NOPERM ", denied}, {"WRONGPASS ", denied}, {"CLUSTERDOWN ", unavailable}, {"INDETERMINATE ", unavailable},
}

func classifyError(line string) cause {
	for _, b := range causePrefixes {
		if strings.HasPrefix(line, b.text) {
			return b.cause
		}
	}
	return invalid
}

// warnInterval is the minimum time between two warnings for the same cause.
const warnInterval = time.Minute

// Errors counts failed checks by cause. The zero value is ready, and safe for concurrent use.
type Errors struct {
	Log *slog.Logger // logs command errors; if nil, they are only counted
	// UnknownPolicies, if not nil, records the policies named in "unknown policy" errors.
	UnknownPolicies *check.UnknownPolicies

	byCause [numCauses]struct {
		count  atomic.Int64
		warned atomic.Pointer[time.Time]
	}
}

// countAndGetLogger counts an error, and returns a logger if a warning is due, or nil otherwise. Warnings are
// rate-limited per cause, so that a frequent cause does not hide the others.
func (e *Errors) countAndGetLogger(logger *slog.Logger, c cause) *slog.Logger {
	counter := &e.byCause[c]
	n, last := counter.count.Add(1), counter.warned.Load()
	if logger == nil || causes[c].advice == "" || (last != nil && time.Since(*last) < warnInterval) {
		return nil
	}
	if now := time.Now(); !counter.warned.CompareAndSwap(last, &now) {
		return nil
	}
	return logger.With("check_error", causes[c].label, "count", n)
}

func logWarning(log *slog.Logger, c cause, attrs ...any) {
	log.Warn("a check got an error, so a caller that fails open is not limited: "+causes[c].advice, attrs...)
}

// Request counts and logs the error, if any, of an HTTP or Envoy request. The text of err is a command's error
// reply, with or without the ERR prefix.
func (e *Errors) Request(logger *slog.Logger, err error, via, client string) {
	if err == nil {
		return
	}
	line := err.Error()
	c := classifyError(line)
	if c == invalid {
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
func redact(line string, c cause) string {
	if c == unknownPolicy {
		return line
	}
	return quoted.ReplaceAllLiteralString(line, redacted)
}

// All yields the label and count of every cause, including zero counts.
func (e *Errors) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for c := range causes {
			if !yield(causes[c].label, e.byCause[c].count.Load()) {
				return
			}
		}
	}
}
