//go:build unix

package sim

import "time"

const heldLine = "a log line held up"

// planLogs stalls logs in every other plan, calm ones too: no request may notice. A stall of all logs lasts through
// the other faults, which are what makes nodes log.
func planLogs(s *scheduler) {
	if s.oneIn(2) {
		return
	}
	t, all := s.anyNode(), s.oneIn(2)
	lasts := duration
	if !all {
		s.at, lasts = s.between(0, duration/2), s.outage()+time.Second
	}
	s.then(0, func(s *system) {
		for _, n := range s.Nodes {
			if all || n == t.in(s) {
				n.StallLog()
			}
		}
	}, "nobody reads the log of %v (of all nodes: %t)", t, all)
	s.then(min(lasts, duration-s.at), func(s *system) {
		for _, n := range s.Nodes {
			n.ReadLog()
		}
	}, "the logs are read again")
}
