package redisapi

import (
	"context"
	"net"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/handlers/discovery"
	"github.com/stint-dev/stint/server/internal/redisapi/transport"
)

// clusterPort is the listener for Redis Cluster clients. The zero value means that the port is disabled.
type clusterPort struct {
	listener net.Listener
	topology *discovery.Cluster
}

// ListenCluster opens a port for Redis Cluster clients at host:port or tls:host:port. Call it at most once, between
// Listen and Serve. advertise is the host:port to announce to clients. It defaults to the listener's address, with
// a wildcard host replaced by the host of raftAddr.
func (s *Server) ListenCluster(ctx context.Context, addr, advertise, raftAddr string) error {
	l, err := s.listen(ctx, addr)
	if err != nil {
		return err
	}
	c := &discovery.Cluster{Node: s.info.Sentinel, Addr: discovery.PublicAddr(l.Addr(), advertise, raftAddr), TLS: input.IsTLS(addr)}
	if g, ok := s.cfg.Cluster.(interface {
		Leads() bool
		SetClusterAddr(string)
	}); ok {
		c.Leads = g.Leads
		g.SetClusterAddr(c.Addr)
	}
	if s.info.Router != nil {
		c.Shards = s.info.Router.Shards
	}
	s.clusterPort = clusterPort{l, c}
	return nil
}

// ClusterAddr returns the address of the port opened by ListenCluster, or nil.
func (s *Server) ClusterAddr() net.Addr {
	if s.clusterPort.listener == nil {
		return nil
	}
	return s.clusterPort.listener.Addr()
}

// topologyFor returns the Redis Cluster topology if c connected to the Cluster port, and nil otherwise.
func (p *clusterPort) topologyFor(c transport.ConnInfo) *discovery.Cluster {
	if c.Listener != p.listener {
		return nil
	}
	return p.topology
}
