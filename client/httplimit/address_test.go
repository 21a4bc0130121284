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
		{Header("X-Real-Ip").Or(Address(proxies)), "2001:db8::7"},
		{Address().Or(Header("X-Real-Ip")), "198.51.100.1"},
		{Header("CF-Connecting-IP").Or(Address(proxies)), "2001:db8::7"},
	} {
		if got := formatAddress(c.key.unwrap().inputs.locate(r).addr, r); got != c.want {
			t.Errorf("key %d: %s, want %s", i, got, c.want)
		}
	}
}

func TestACallerCannotChooseTheKeyOfARequestWithoutOne(t *testing.T) {
	u := upgrade(t, "")
	u.do("OVERRIDE|SET|p|192.168.0.0/16|OPEN")
	u.do("OVERRIDE|SET|p|198.51.100.9|BLOCK")
	c := newClient(t, client.Options{Direct: u.server})
	u.handler = New(c, "p", Header("X-Api-Key"), And("token-bucket:9:1/h", Header("X-Real-Ip")))(respond(http.StatusOK))
	for _, peer := range []string{"198.51.100.1:80", "10.0.0.1:80"} {
		naming := func(address string) *http.Request { return from(peer, "X-Real-Ip", address) }
		u.want(peer, "ynn", naming("192.0.2.1"), naming("192.0.2.2"), naming("192.168.0.1"))
	}
	u.want("a blocked address", "nny", from("198.51.100.9:80", "X-Real-Ip", "192.0.2.3", "X-Api-Key", "a"),
		from("10.0.0.1:80", "X-Real-Ip", "198.51.100.9", "X-Api-Key", "b"), from("198.51.100.1:80", "X-Real-Ip", "198.51.100.9", "X-Api-Key", "c"))
}

func TestAWarningIfRequestsWithoutAKeyCountForAProxy(t *testing.T) {
	u := upgrade(t, "")
	key, address := Header("X-Api-Key"), Address("10.0.0.0/8")
	for i, c := range []struct {
		key      Key
		passes   string
		warnings int
	}{
		{key, "yn", 1}, {Combine(key, sameKey), "yn", 1}, {key.Or(address), "yy", 0}, {Combine(key, address), "yy", 0},
	} {
		u.log.Reset()
		u.handler = New(alone(t), "one", c.key, And("ten", address))(respond(http.StatusOK))
		u.want("behind a proxy", c.passes, from("10.0.0.1:80", "X-Forwarded-For", "198.51.100.1"), from("10.0.0.1:80", "X-Forwarded-For", "198.51.100.2"))
		if got := u.log.String(); strings.Count(got, "add .Or(httplimit.Address(") != c.warnings || strings.Count(got, "WARN") != c.warnings {
			t.Errorf("key %d: the log has %s", i, got)
		}
	}
}

func TestAWarningIfTooFewProxiesAreTrusted(t *testing.T) {
	for hops, want := range map[string]bool{"198.51.100.1, 172.16.0.1": true, "192.168.0.1, 172.16.0.1": false, "172.16.0.1, 198.51.100.1": false} {
		c := alone(t)
		New(c, "ten", Address("10.0.0.0/8"))(respond(http.StatusOK)).ServeHTTP(discard{}, from("10.0.0.1:80", "X-Forwarded-For", hops))
		if got := sharedBy(c).warnings[proxyAddress].Load(); got != want {
			t.Errorf("%s: warned: %v", hops, got)
		}
	}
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
		r.Header.Set("X-Forwarded-For", forged+", 198.51.100.1, 192.168.0.7")
		if !followsPublicHop(r.Header, listed) {
			t.Error("the public hop is not seen")
		}
	})
}
