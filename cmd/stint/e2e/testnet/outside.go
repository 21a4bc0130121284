package testnet

import (
	"net"
	"testing"
)

// OutsideIP returns an address of this machine that is not loopback. A client that connects to it also comes from
// it, and so is remote for protected mode. It skips the test if there is none.
func OutsideIP(t testing.TB) string {
	t.Helper()
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() && !n.IP.IsLinkLocalUnicast() {
			return n.IP.String()
		}
	}
	t.Skip("needs an IPv4 address other than loopback")
	return ""
}
