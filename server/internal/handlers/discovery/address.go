package discovery

import (
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/store"
)

// endpoint is a TCP address in Sentinel's form: an IPv6 host has no brackets.
type endpoint struct {
	host, port string
	tls        bool
}

// parseEndpoint parses host:port or tls:host:port. It rejects port 0, because only the listening node knows which
// port was assigned.
func parseEndpoint(addr string) (e endpoint, ok bool) {
	addr, e.tls = strings.CutPrefix(addr, "tls:")
	host, port, err := net.SplitHostPort(addr)
	if err != nil || strings.HasPrefix(addr, "unix:") || strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' }) {
		return e, false
	}
	n, err := strconv.ParseUint(port, 10, 16)
	e.host, e.port = host, strconv.FormatUint(n, 10)
	return e, err == nil && n != 0
}

// ip returns the endpoint's IP address, or the zero Addr if host is a name.
func (e endpoint) ip() netip.Addr {
	ip, _ := netip.ParseAddr(e.host)
	return ip.Unmap()
}

func (e endpoint) isWildcard() bool { return e.host == "" || e.ip().IsUnspecified() }
func (e endpoint) isLoopback() bool {
	return strings.EqualFold(e.host, "localhost") || e.ip().IsLoopback()
}

// clientView is the cluster's status, plus the data needed to choose addresses that one particular client can
// reach.
type clientView struct {
	store.ClusterStatus
	local endpoint   // the address of this node that the client connected to
	own   []string   // this node's addresses
	bound []endpoint // this node's TCP listeners

	// The next two fields describe this node, but are assumed to hold for the other members too. Members do not say
	// whether their addresses are advertised or bound.
	omitsPrefix    bool // this node advertises a TLS port without the tls: prefix
	mappedLoopback bool // this node advertises loopback, as containers with published ports do
}

// newClientView returns the view for a client connected to localAddr. ok is false if the node has no TCP port.
func (s *Sentinel) newClientView(status store.ClusterStatus, localAddr string) (v clientView, ok bool) {
	var bound []endpoint
	for _, l := range s.Listeners {
		if e, ok := parseEndpoint(l.String()); ok && l.Network() != "unix" {
			e.tls = l.Network() == "tls"
			bound = append(bound, e)
		}
	}
	v = clientView{ClusterStatus: status, own: s.Addrs, bound: bound}
	if len(s.Advertise) > 0 {
		v.own = s.Advertise
	}
	for _, addr := range s.Advertise {
		if e, ok := parseEndpoint(addr); ok {
			v.mappedLoopback = v.mappedLoopback || e.isLoopback()
			v.omitsPrefix = v.omitsPrefix || (!e.tls && servesTLS(bound, e.port))
		}
	}
	v.local, ok = localEndpoint(bound, localAddr)
	return v, ok
}

// servesTLS reports whether an advertised port leads to a TLS listener: either a TLS listener has that port, or all
// listeners use TLS.
func servesTLS(bound []endpoint, port string) bool {
	all := len(bound) > 0
	for _, l := range bound {
		if l.tls && l.port == port {
			return true
		}
		all = all && l.tls
	}
	return all
}

// localEndpoint returns the endpoint on which a connection arrived. The Sentinel protocol cannot express a Unix
// socket or a pipe, so such clients are treated as local clients of the first TCP listener.
func localEndpoint(bound []endpoint, localAddr string) (endpoint, bool) {
	if e, ok := parseEndpoint(localAddr); ok && e.ip().IsValid() {
		for _, l := range bound {
			if l.port == e.port && (l.isWildcard() || l.ip() == e.ip()) {
				e.tls = l.tls
			}
		}
		return e, true
	}
	if len(bound) == 0 {
		return endpoint{}, false
	}
	e := bound[0]
	if e.isWildcard() {
		e.host = "localhost"
	}
	return e, true
}

// bestEndpoint returns the address of n that suits the client best. Ties go to the first address.
func (v *clientView) bestEndpoint(n *store.ClusterNode) (best endpoint, found bool) {
	self, addrs := n.ServerID == v.ServerID, n.Clients
	if self {
		addrs = v.own
	}
	raft, hasRaft := parseEndpoint(n.Addr)
	bestRank := 0
	for _, addr := range addrs {
		e, ok := parseEndpoint(addr)
		e.tls = e.tls || (v.omitsPrefix && servesTLS(v.bound, e.port))
		if !ok || e.tls != v.local.tls {
			continue
		}
		if e.isWildcard() && hasRaft {
			e.host = raft.host
		}
		sameMachine := v.local.isLoopback() && (self || raft.isLoopback())
		if e.isWildcard() || (e.isLoopback() && !sameMachine && !v.mappedLoopback) {
			continue
		}
		if rank := v.rankEndpoint(e); !found || rank > bestRank {
			best, bestRank, found = e, rank, true
		}
	}
	if !found && self {
		return v.local, true
	}
	return best, found
}

// rankEndpoint scores e; higher is better. The address that the client already uses ranks first, followed by host
// names and addresses of the same IP version.
func (v *clientView) rankEndpoint(e endpoint) int {
	switch {
	case e == v.local:
		return 2
	case !e.ip().IsValid() || e.ip().Is6() == v.local.ip().Is6():
		return 1
	}
	return 0
}

// masterEndpoint returns the node to report as master: the leader if it is non-nil and the client can reach it, and
// otherwise this node.
func (v *clientView) masterEndpoint(leader *store.ClusterNode) (serverID string, e endpoint) {
	if leader != nil {
		if e, ok := v.bestEndpoint(leader); ok {
			return leader.ServerID, e
		}
	}
	e, _ = v.bestEndpoint(localNode(&v.ClusterStatus))
	return v.ServerID, e
}
