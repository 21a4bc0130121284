package upstream

import (
	"bytes"
	"time"

	"github.com/stint-dev/stint/server/health"
)

// A reachable upstream may still be unable to decide some limits. The sidecar detects this from the replies that it
// forwards. It also polls the upstream's INFO, which works even without traffic.

const (
	healthCheckInterval = 5 * time.Second // time between INFO requests
	// degradedFor is how long the upstream counts as degraded after a symptom. It exceeds healthCheckInterval, so
	// that a persistent problem is reported continuously.
	degradedFor = 10 * time.Second
)

// markDegraded records that the upstream leaves some limits undecided.
func (s *Store) markDegraded(reason string) {
	now := time.Now()
	old := s.degraded.Swap(&problem{text: collapseWhitespace(reason), at: now})
	if now.Sub(old.at) >= recentWindow {
		s.o.Log.Error("the upstream cannot decide some limits, so their failure modes apply", "upstream", s.name, "why", reason)
	}
}

// Degraded returns a one-line reason if the upstream has recently left some limits undecided, and "" otherwise.
func (s *Store) Degraded() string { return s.degraded.Load().textIfNewerThan(degradedFor) }

// textIfNewerThan returns the problem's text, or "" if the problem has reached the given age.
func (p *problem) textIfNewerThan(age time.Duration) string {
	if time.Since(p.at) >= age {
		return ""
	}
	return p.text
}

// detectDegradedReply marks the upstream as degraded if reply shows that it could not decide a limit for lack of
// memory, a policy or a shard.
func (s *Store) detectDegradedReply(reply []byte) {
	if bytes.HasPrefix(reply, []byte("-OOM ")) {
		s.markDegraded(errorFromReply(reply).Error())
	}
	for found := true; found; {
		_, reply, found = bytes.Cut(reply, []byte("\n+"))
		switch reason, _, _ := bytes.Cut(reply, []byte("\r")); string(reason) {
		case "open", "closed", "local", "error":
			s.markDegraded("the upstream applied the failure mode " + string(reason) + ", for lack of memory, a policy or a shard")
			return
		}
	}
}

// checkNodeHealth reads the node's INFO, at most once per healthCheckInterval. If the user is not permitted to run
// INFO, it is not tried again on this connection.
func (s *Store) checkNodeHealth(n *node) error {
	if n.deniesInfo || time.Since(n.checked) < healthCheckInterval {
		return nil
	}
	call := newCall()
	addCommand(call, "INFO", "server", "memory", "cluster")
	if err := n.control.roundTrip(call); err != nil {
		return err
	}
	n.checked, n.deniesInfo = time.Now(), isPermissionError(errorFromReply(call.replies))
	for _, p := range health.Judge(health.Parse(string(call.replies))) {
		switch p.Name {
		case "shard":
			s.markDegraded(p.String())
		case "memory":
			s.full.Store(&problem{text: p.String(), at: n.checked})
		}
	}
	return nil
}
