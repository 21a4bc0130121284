package transport

// Each calls f for every open connection until it returns false.
//
// Deprecated: Keep the ConnInfo that Options.NewSession receives.
func (s *Server) Each(f func(ConnInfo) bool) {
	for _, c := range s.openConns() {
		if !f(c.info) {
			return
		}
	}
}
