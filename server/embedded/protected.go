package embedded

import "net/netip"

// protectedModeFilter returns a function that reports whether protected mode rejects a client of the HTTP or gRPC
// port at addr. It returns nil if the port needs no such test, because it is loopback or requires a token or a client
// certificate. The function reads the mode at each call, so CONFIG SET protected-mode applies to these ports too.
func (s *Server) protectedModeFilter(addr string) func(client string) bool {
	if !s.cfg.lacksToken(addr) {
		return nil
	}
	return func(client string) bool {
		if s.info.Unprotected.Load() {
			return false
		}
		from, err := netip.ParseAddrPort(client)
		isLocal := err == nil && from.Addr().IsLoopback() && from.Port() != 0 // a Network's address without a port has port 0
		return !isLocal
	}
}

// lacksToken reports whether other machines can reach the HTTP or gRPC port at addr, and nothing authenticates them.
func (c *Config) lacksToken(addr string) bool {
	return c.isExposedAddr(addr) && c.HTTPTokenFile == ""
}
