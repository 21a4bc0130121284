package upstream

import (
	"fmt"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// Overload is no outage. A reply may be late because the upstream is busy with other clients, so the timeout runs only
// while the node is silent. One that answers probes says by itself when it cannot decide.

// Timeout is how long a request waits for a node, and again for a sign of life from it.
func (s *Store) Timeout() time.Duration { return s.o.Timeout }

// maxReplyWait ends a connection that is broken although its node works.
const maxReplyWait = 30 * time.Second

// replyTimer says how long a connection waits for its next reply. The connection's mutex guards it.
type replyTimer struct {
	timeout time.Duration
	probe   func() time.Time // starts a probe, and returns when the last one was answered; nil: there are none
	since   time.Time        // when the wait began
}

// start starts the wait for a reply, and returns when to call extend.
func (p *replyTimer) start() time.Time {
	p.since = time.Now()
	return p.since.Add(p.timeout / 4)
}

// extendDeadline returns when to call it again, or an error if the wait is over.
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

// probeLiveness asks a node for a sign of life, unless that is under way, and returns when it last gave one.
func (s *Store) probeLiveness(n *node) time.Time {
	if n.probing.CompareAndSwap(false, true) {
		s.spawn(func() {
			defer n.probing.Store(false)
			var err error
			if n.prober == nil || n.prober.closeReason() != nil {
				n.prober, err = s.dialAndLogin(n, 0, resp.RESP2, s.o.Timeout, func(error) {})
			} else {
				call := newCall()
				addCommand(call, "HELLO", "2") // which every user may send
				err = n.prober.roundTrip(call)
			}
			if err == nil || errorCode(err) != "" { // a node that has too many clients is alive too
				n.lastAlive.Store(new(time.Now()))
			}
		})
	}
	return *n.lastAlive.Load()
}
