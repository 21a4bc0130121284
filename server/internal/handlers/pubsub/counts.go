package pubsub

// Counts returns how many channels and patterns have subscribers on this node.
func (h *Hub) Counts() (channels, patterns int) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.channels), len(h.patterns)
}

// Counts returns the numbers of channel and pattern subscriptions. Only the connection's goroutine may call it.
func (s *Subscriber) Counts() (channels, patterns int) { return len(s.channels), len(s.patterns) }
