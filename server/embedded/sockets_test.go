package embedded

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// The other tests of clusters and sidecars run on a simulated network. This one proves the operating system's.
func TestAClusterAndItsSidecarsOnRealSockets(t *testing.T) {
	p, socket := newPKI(t), "unix:"+testnet.SocketPath(t)
	upstreams := []string{testnet.Addr(t), "tls:" + testnet.Addr(t), socket}
	overTLS := Upstream{TLSCA: p.files.TLSCA, TLSCert: p.files.TLSCert, TLSKey: p.files.TLSKey}
	var sidecars []*Server
	for i, u := range []Upstream{{}, overTLS, {}} {
		u.Addrs = upstreams[i : i+1]
		sidecars = append(sidecars, start(t, Config{Upstream: u}))
	}
	awaitDown(t, sidecars[0], "connection refused")
	awaitDown(t, sidecars[2], "dial unix")

	for i, c := range clusterAt(t, testnet.Addr(t), testnet.Addr(t), testnet.Addr(t)) {
		c.Addrs = upstreams[i : i+1]
		if strings.HasPrefix(upstreams[i], "tls:") {
			c = p.mutual(c)
		}
		s := start(t, c)
		t.Cleanup(func() { s.Shutdown(t.Context()) }) // which has ended: no handover
	}
	// A lease with an id may be requested again, as after an election on a busy machine.
	for i, lease := range [][2]string{{"a", "[1 5 4 "}, {"b", "[1 5 3 "}, {"c", "[1 5 2 "}} {
		testnet.Eventually(t, "a lease through "+upstreams[i], func() bool {
			return strings.HasPrefix(pipelined(t, sidecars[i], "ACQUIRE k 5 1h ID "+lease[0]), lease[1])
		})
	}
}
