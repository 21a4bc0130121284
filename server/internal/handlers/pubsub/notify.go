package pubsub

import "github.com/stint-dev/stint/server/input"

// Notify sends a server event to the subscribers on this node only. The message function builds the payload from
// the server address that a subscriber connected to, or returns nil to skip that subscriber. It must not use the
// Hub.
func (h *Hub) Notify(channel string, message func(localAddr string) []byte) {
	name, made := []byte(channel), map[string][]byte{}
	send := func(s *Subscriber, kind string, parts ...[]byte) {
		m, ok := made[s.localAddr]
		if !ok {
			m = message(s.localAddr)
			made[s.localAddr] = m
		}
		if m != nil {
			s.send(kind, append(parts, m)...)
		}
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	for s := range h.channels[channel] {
		send(s, "message", name)
	}
	for pattern, all := range h.patterns {
		if input.MatchGlob([]byte(pattern), name) {
			for s := range all {
				send(s, "pmessage", []byte(pattern), name)
			}
		}
	}
}
