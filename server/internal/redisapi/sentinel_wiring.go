package redisapi

import (
	"cmp"
	"fmt"
	"net"

	"github.com/stint-dev/stint/server/internal/handlers/discovery"
)

// configureSentinel configures Sentinel discovery, except for the listener addresses, which Listen adds.
func (s *Server) configureSentinel() error {
	d := s.info.Sentinel
	d.Name, d.RunID, d.Log = cmp.Or(s.cfg.SentinelName, d.Name), s.info.RunID, s.cfg.Log
	d.Addrs, d.Advertise, d.Dial = s.cfg.Addrs, s.cfg.Advertise, new(net.Dialer).DialContext
	if s.cfg.Cluster != nil {
		d.Status, d.Excluded = s.cfg.Cluster.Status, s.info.Asker.Excluded
	}
	if err := discovery.CheckName(d.Name); err != nil {
		return fmt.Errorf("server: SentinelName: %w", err)
	}
	return nil
}

// publishLeaderChanges publishes Sentinel events until Shutdown. It returns at once unless the Cluster has a
// Changes method, as cluster.Group does.
func (s *Server) publishLeaderChanges() {
	if c, ok := s.cfg.Cluster.(interface{ Changes() <-chan struct{} }); ok {
		s.info.Sentinel.Watch(c.Changes(), s.stop, s.info.Messages.Notify)
	}
}
