package upstream

import (
	"fmt"
	"slices"
	"time"
)

// One connection can go silent while its node replies to liveness probes, as behind an MTU black hole. The sidecar
// cannot tell that fault from an overload, so it does only what is safe in both cases: it reports the silence, and
// sends new checks on a new connection. The checks already sent keep waiting, and no failure mode applies.

const (
	// A connection with waiting checks is silent once it has received nothing for minSilence, or for
	// silenceTimeouts times Options.Timeout if that is longer.
	minSilence      = 3 * time.Second
	silenceTimeouts = 6

	// maxReplacedConns bounds the replaced connections of one lazyConn that are still open. A black hole alone
	// stays within the bound, because each connection ends after maxReplyWait.
	maxReplacedConns = int(maxReplyWait / minSilence)

	// replaceBackoff is how long checks stay on a silent connection after a failed attempt to replace it.
	replaceBackoff = time.Second
)

func (s *Store) silenceLimit() time.Duration { return max(minSilence, silenceTimeouts*s.o.Timeout) }

// detectSilence marks and reports c if its checks have waited for too long without any input. c.readLoop calls
// detectSilence each time it extends the wait.
func (s *Store) detectSilence(n *node, c *conn, silence time.Duration) {
	limit := s.silenceLimit()
	if silence < limit {
		return
	}
	c.silent.Store(true)
	reason := fmt.Sprintf("a connection to %s with waiting checks has received nothing for %v: the node is overloaded, or the network drops packets", n.addr, limit)
	if recordProblem(&s.silence, reason) {
		s.o.Log.Error("a connection to the upstream is silent, so new checks use a new connection; this is logged once a minute at most", "node", n.addr, "silent_for", limit)
	}
}

// silenceReason returns a one-line reason if a connection is silent or recently was, and "" otherwise. The reason
// outlasts the silence by more than silenceLimit, so that readiness does not flap if each new connection goes
// silent too.
func (s *Store) silenceReason() string {
	return s.silence.Load().textIfNewerThan(max(degradedFor, 2*s.silenceLimit()))
}

// replaceSilentConn dials a replacement for l's silent connection, and returns the connection that new checks must
// use. A failed dial keeps the silent connection and does not fail the node, because an overloaded node may be slow
// to accept connections, or have too many. l.dialing must be held.
func (s *Store) replaceSilentConn(n *node, l *lazyConn, db, proto uint8) *conn {
	silent := l.conn.Load()
	l.replaced = slices.DeleteFunc(l.replaced, func(c *conn) bool { return c.closeReason() != nil })
	if len(l.replaced) >= maxReplacedConns || time.Since(l.replaceFailedAt) < replaceBackoff {
		return silent
	}
	c, err := s.dialForRequests(n, db, proto, false)
	if err != nil {
		l.replaceFailedAt = time.Now()
		return silent
	}
	l.conn.Store(c)
	l.replaced = append(l.replaced, silent)
	silent.closeWhenIdle()
	return c
}
