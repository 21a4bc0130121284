package embedded

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/input"
)

// checkClusterPort validates --cluster-addr and --cluster-advertise, which configure the port for Redis Cluster
// clients.
func (c *Config) checkClusterPort() error {
	bare, secure := strings.CutPrefix(c.ClusterAddr, tlsPrefix)
	switch {
	case c.ClusterAddr == "" && c.ClusterAdvertise != "":
		return optionErrorf("cluster-advertise", "there is no port to advertise: give --cluster-addr too")
	case c.ClusterAddr == "":
		return nil
	case input.IsUnix(bare):
		return optionErrorf("cluster-addr", "%q is a unix socket, which Cluster clients cannot be redirected to: want host:port or tls:host:port", c.ClusterAddr)
	}
	if err := input.CheckAddr(c.ClusterAddr); err != nil {
		return optionErrorf("cluster-addr", "%s", strings.Replace(err.Error(), "unix:/path", "tls:host:port", 1))
	}
	if !strings.HasSuffix(bare, ":0") && (slices.Contains(c.Addrs, bare) || slices.Contains(c.Addrs, tlsPrefix+bare)) {
		return optionErrorf("cluster-addr", "%s is also given to --addr: Cluster clients need a port of their own", bare)
	}
	if c.ClusterAdvertise == "" {
		return nil
	}
	public, claimsTLS := strings.CutPrefix(c.ClusterAdvertise, tlsPrefix)
	host, port, _ := net.SplitHostPort(public)
	switch ip := net.ParseIP(host); {
	case input.CheckHostPort(public) != nil, len(host) > maxHost, strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r == ',' || r == '@' }):
		return optionErrorf("cluster-advertise", "%.300q is not an address: want one host:port, like stint-0.example.com:7390", c.ClusterAdvertise)
	case host == "" || (ip != nil && ip.IsUnspecified()) || port == "0":
		return optionErrorf("cluster-advertise", "clients cannot connect to %s: give the host and port at which they reach this node", public)
	case claimsTLS && !secure:
		return optionErrorf("cluster-advertise", "%s has TLS, and --cluster-addr %s has none: want host:port", c.ClusterAdvertise, c.ClusterAddr)
	}
	return nil
}

// maxHost is the length of the longest DNS name.
const maxHost = 253

// redisAddrs returns the addresses that speak the Redis protocol.
func (c *Config) redisAddrs() []string {
	if c.ClusterAddr == "" {
		return slices.Clone(c.Addrs)
	}
	return append(slices.Clone(c.Addrs), c.ClusterAddr)
}

func (s *Server) listenClusterPort(ctx context.Context) error {
	if s.cfg.ClusterAddr == "" {
		return nil
	}
	return listenError(s.redis.ListenCluster(ctx, s.cfg.ClusterAddr, s.cfg.ClusterAdvertise, s.cfg.advertisedRaftAddr()), "cluster-addr")
}
