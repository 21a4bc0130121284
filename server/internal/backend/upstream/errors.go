package upstream

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

var errClosed = errors.New("the sidecar is stopping")

// replyError is an error reply of the upstream.
type replyError string

func (e replyError) Error() string { return string(e) }

// maxError is the maximum length in bytes of an upstream error that is logged or stored.
const maxError = 512

// errorFromReply converts an error reply to a replyError. It returns nil for any other reply.
func errorFromReply(reply []byte) error {
	line, failed := resp.ErrorOf(reply)
	if !failed {
		return nil
	}
	return replyError(line[:min(len(line), maxError)])
}

// errorCode returns the first word of an error reply, or "" for any other error.
func errorCode(err error) string {
	e, _ := errors.AsType[replyError](err)
	code, _, _ := strings.Cut(string(e), " ")
	return code
}

// errorCause classifies the reason in an error reply. Any other error is store.CauseOther.
func errorCause(err error) store.Cause {
	e, _ := errors.AsType[replyError](err)
	return store.ParseReply(string(e)).Cause
}

// isPermissionError reports whether the upstream's ACL rejected the sidecar's user. Trying another node would not
// help.
func isPermissionError(err error) bool { return errorCode(err) == "NOPERM" }

// isUnavailableError reports whether a node rejected a command without running it, for a reason unrelated to the
// command itself.
func isUnavailableError(err error) bool {
	switch errorCode(err) {
	case "CLUSTERDOWN", "LOADING", "NOAUTH", "WRONGPASS", "DENIED", "TRYAGAIN", "MASTERDOWN", "READONLY":
		return true
	}
	return false
}

// handleNodeUnavailable marks n as failed after an error that satisfies isUnavailableError. If n can still serve
// the keys of other shards, it stays in use and the upstream is only marked as degraded.
func (s *Store) handleNodeUnavailable(n *node, err error) {
	if errorCause(err) == store.CauseSomeKeys {
		s.deniedAt.Store(new(time.Now()))
		s.markDegraded(err.Error())
	} else {
		s.markNodeFailed(n, err)
	}
}

// isIndeterminateError reports whether err is INDETERMINATE, meaning that the command may or may not have been
// applied.
func isIndeterminateError(err error) bool { return errorCode(err) == "INDETERMINATE" }

// recentWindow is how long an error stays in Status.RecentError, and the minimum interval between repeated log
// lines.
const recentWindow = time.Minute

// problem records an upstream error that does not cause a failover.
type problem struct {
	text       string
	at, logged time.Time
}

// recordProblem stores a problem in latest, and reports whether to log the problem: at most once per recentWindow.
func recordProblem(latest *atomic.Pointer[problem], text string) (logs bool) {
	old, p := latest.Load(), &problem{text: text, at: time.Now()}
	logs = p.at.Sub(old.logged) >= recentWindow
	p.logged = old.logged
	if logs {
		p.logged = p.at
	}
	return latest.CompareAndSwap(old, p) && logs
}

// reportError counts and logs an error that does not cause a failover: a permission error, or a failure to read the
// upstream's configuration. Permission errors need reporting because they disable a limit as an outage does,
// without failing a health check.
func (s *Store) reportError(err error) {
	s.errors.Add(1)
	if recordProblem(&s.problem, err.Error()) {
		s.o.Log.Error("the upstream rejected a command, or this sidecar cannot load the upstream's configuration: for a permission error, see docs/guides/hot-keys.md; this is logged once a minute at most", "upstream", s.name, "error", err)
	}
}

// Troubled reports whether the upstream is down, or has recently failed a check because of missing permissions or
// an unavailable shard. While it returns true, successful requests do not end the outage, which would reset the
// counters of the "local" failure mode.
func (s *Store) Troubled() bool {
	at := s.deniedAt.Load()
	return s.route.Load().node == nil || (at != nil && time.Since(*at) < recentWindow)
}
