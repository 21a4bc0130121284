package upstream

import (
	"fmt"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// An overloaded upstream is not treated as down. A reply may be late because the node is busy with other clients,
// so each successful liveness probe restarts the timeout. A node that responds to probes sends its own error if it
// cannot decide.

// Timeout returns how long a request waits for an available node. The same timeout then applies to the wait for a
// reply or a successful liveness probe.
func (s *Store) Timeout() time.Duration { return s.o.Timeout }

// maxReplyWait is how long probes can extend the wait for a reply. It catches a broken connection to a healthy
// node. New checks leave such a connection much sooner: see silence.go.
const maxReplyWait = 30 * time.Second

// replyTimer tracks the deadline for a connection's next reply. It is guarded by conn.mu.
type replyTimer struct {
	timeout time.Duration
	probe   func() time.Time // starts a liveness probe and returns the time of the last success; may be nil
	since   time.Time        // when the wait began
}

// start begins the wait for a reply, and returns when to call extendDeadline.
func (p *replyTimer) start() time.Time {
	p.since = time.Now()
	return p.since.Add(p.timeout / 4)
}

// extendDeadline returns the next read deadline, at which it must be called again, or an error if the wait has
// timed out.
func (p *replyTimer) extendDeadline() (time.Time, error) {
	now, from := time.Now(), p.since
	if p.probe != nil && now.Sub(p.since) < maxReplyWait {
		if at := p.probe(); at.After(from) {
			from = at
		}
	}
	left := p.timeout - now.Sub(from)
	if left <= 0 {
		return now, fmt.Errorf("no reply within %v", p.timeout)
	}
	return now.Add(min(left, p.timeout/4)), nil
}

// probeLiveness starts a background probe of n unless one is in flight, and returns when n last replied to a probe.
func (s *Store) probeLiveness(n *node) time.Time {
	if n.probing.CompareAndSwap(false, true) {
		s.spawn(func() {
			defer n.probing.Store(false)
			var err error
			if n.prober == nil || n.prober.closeReason() != nil {
				n.prober, err = s.dialAndLogin(n, 0, resp.RESP2, s.o.Timeout, func(error) {})
			} else {
				call := newCall()
				addCommand(call, "HELLO", "2") // HELLO needs no ACL permission
				err = n.prober.roundTrip(call)
			}
			if err == nil || errorCode(err) != "" { // even an error reply, such as for too many clients, proves liveness
				n.lastAlive.Store(new(time.Now()))
			}
		})
	}
	return *n.lastAlive.Load()
}
