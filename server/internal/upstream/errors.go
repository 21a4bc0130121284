package upstream

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

var errClosed = errors.New("the sidecar is stopping")

// replyError is an error reply of the upstream.
type replyError string

func (e replyError) Error() string { return string(e) }

// maxError bounds the text of the upstream that is logged and kept, in bytes.
const maxError = 512

// errorFromReply returns the error that a reply is, or nil.
func errorFromReply(reply []byte) error {
	if len(reply) == 0 || reply[0] != '-' {
		return nil
	}
	line, _, _ := bytes.Cut(reply[1:], []byte("\r"))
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

// isPermissionError reports whether the sidecar's user lacks a right. Another node would say the same.
func isPermissionError(err error) bool { return errorCode(err) == "NOPERM" }

// isUnavailableError reports whether a node has refused a command without running it, for a reason that is not the command's.
func isUnavailableError(err error) bool {
	switch errorCode(err) {
	case "CLUSTERDOWN", "LOADING", "NOAUTH", "WRONGPASS", "DENIED", "TRYAGAIN", "MASTERDOWN", "READONLY":
		return true
	}
	return false
}

// handleNodeUnavailable gives a node up after an error that isUnavailableError, unless it still decides on the keys of other shards.
func (s *Store) handleNodeUnavailable(n *node, err error) {
	if errorCause(err) == store.CauseSomeKeys {
		s.deniedAt.Store(new(time.Now()))
		s.markDegraded(err.Error())
	} else {
		s.markNodeFailed(n, err)
	}
}

// isIndeterminateError reports whether a node does not know if a command was applied.
func isIndeterminateError(err error) bool { return errorCode(err) == "INDETERMINATE" }

// recentWindow is how long an error stays in Status, and the log silent about further ones.
const recentWindow = time.Minute

// problem is an error that does not end the use of a node.
type problem struct {
	text       string
	at, logged time.Time
}

// reportError counts and logs such an error. A denial turns a limit off as an outage does, but no health check shows it.
func (s *Store) reportError(err error) {
	s.errors.Add(1)
	old, p := s.problem.Load(), &problem{text: err.Error(), at: time.Now()}
	logs := p.at.Sub(old.logged) >= recentWindow
	p.logged = old.logged
	if logs {
		p.logged = p.at
	}
	if s.problem.CompareAndSwap(old, p) && logs {
		s.o.Log.Error("the upstream refuses a command of this sidecar: see the rights in docs/guides/hot-keys.md; this is logged once a minute at most", "upstream", s.name, "error", err)
	}
}

// Troubled reports whether the upstream is down, or has recently denied a decision for lack of rights or of a shard.
// Other requests may succeed meanwhile, which must not give mode local a new share.
func (s *Store) Troubled() bool {
	at := s.deniedAt.Load()
	return s.route.Load().node == nil || (at != nil && time.Since(*at) < recentWindow)
}
