package upstream

import "github.com/stint-dev/stint/server/resp"

// LacksPlans reports whether the current node runs a release without tiers and GRANT. The first call for a node
// blocks on a probe, so it must not run on an event loop. The result is cached until the connection ends. That is
// safe because upgrading the node closes the connection.
func (s *Store) LacksPlans() bool {
	if n := s.route.Load().node; n != nil && n.lacksPlans.Load() != nil {
		return *n.lacksPlans.Load()
	}
	call := newReleaseProbe()
	n := s.sendToCurrentNode(call, 0, resp.RESP2)
	err := errorFromReply(call.reply(0))
	if n == nil || errorCode(err) != "ERR" {
		return false
	}
	lacks := isOlderRelease(err)
	n.lacksPlans.Store(&lacks)
	return lacks
}
