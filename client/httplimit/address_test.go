package httplimit

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/stint-dev/stint/client"
)

func TestTheClientsAddress(t *testing.T) {
	const proxies = "10.0.0.0/8"
	r := from("10.0.0.1:80", "X-Forwarded-For", "2001:db8::7", "X-Real-Ip", "198.51.100.1")
	for i, c := range []struct {
		key  Key
		want string
	}{
		{Header("X-Api-Key"), "10.0.0.1"},
		{Header("X-Api-Key").Or(Address(proxies)), "2001:db8::7"},
		{Combine(sameKey, Network(24, 48, proxies)), "2001:db8::7"},
		{Header("X-Real-Ip").Or(Address(proxies)), "198.51.100.1"},
		{Header("CF-Connecting-IP").Or(Address(proxies)), "2001:db8::7"},
	} {
		if got := formatAddress(locate(r, c.key.unwrap().sources).addr, r); got != c.want {
			t.Errorf("key %d: %s, want %s", i, got, c.want)
		}
	}
}

func TestARequestWithoutAKeyCountsForTheClientAndNotItsProxy(t *testing.T) {
	u := upgrade(t, "")
	u.do("OVERRIDE|SET|p|10.0.0.0/8|OPEN")
	c := newClient(t, client.Options{Direct: u.server})
	u.handler = New(c, "p", Header("X-Api-Key"), And("token-bucket:9:1/h", Address("10.0.0.0/8")))(respond(http.StatusOK))
	via := func(address string) *http.Request { return from("10.0.0.1:80", "X-Forwarded-For", address) }
	u.want("behind a proxy", "yyn", via("198.51.100.1"), via("198.51.100.2"), via("198.51.100.1"))
}

func TestWarningsOfAnAddressInAHeader(t *testing.T) {
	for peer, want := range map[string]int{"192.0.2.1:80": 1, "10.0.0.1:80": 0, "100.64.0.1:80": 0, "@": 0} {
		u := upgrade(t, "")
		c := alone(t)
		for range 2 {
			u.handler = New(c, "ten", Header("X-Real-Ip"))(respond(http.StatusOK))
			u.passes(from(peer, "X-Real-Ip", "10.9.9.9"))
		}
		if got := u.log.String(); strings.Count(got, "may be chosen by the caller") != want || strings.Count(got, "WARN") != want {
			t.Errorf("from %s, the log has %s", peer, got)
		}
	}
}

func FuzzForwardedAddresses(f *testing.F) {
	for _, seed := range []string{"", ",", "198.51.100.1, 10.0.0.2", `for="[2001:db8::1]:80";proto=https`, "unknown"} {
		f.Add(seed)
	}
	proxies, listed := parseProxies([]string{"10.0.0.0/8"}), netip.MustParseAddr("192.168.0.7")
	f.Fuzz(func(t *testing.T, forged string) {
		r := from("10.0.0.1:80", "X-Forwarded-For", forged)
		if !behindProxies(r, proxies).IsValid() {
			t.Error("the peer's address is lost")
		}
		r.Header.Set("X-Forwarded-For", forged+", 192.168.0.7, 10.0.0.2")
		if got := behindProxies(r, proxies); got != listed || forwardsOthers(r.Header, listed) {
			t.Errorf("the client is %v", got)
		}
	})
}
