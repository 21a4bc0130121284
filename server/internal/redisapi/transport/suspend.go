package transport

// suspension is the state between Suspend and Resume.
type suspension struct {
	keep      uint64
	abandoned func()
}

// Suspend closes all connections except the one with the ID keep, and each new one until Resume. It calls abandoned
// if that connection ends first.
func (s *Server) Suspend(keep uint64, abandoned func()) {
	s.mu.Lock()
	s.suspension = &suspension{keep: keep, abandoned: abandoned}
	s.mu.Unlock()
	for _, c := range s.openConns() {
		if c.info.ID != keep {
			c.kill()
		}
	}
}

// Resume undoes Suspend.
func (s *Server) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspension = nil
}
