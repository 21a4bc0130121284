package httplimit

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/stint-dev/stint/client/internal/admit"
)

func TestTheClientsAddress(t *testing.T) {
	const proxies = "10.0.0.0/8"
	r := from("10.0.0.1:80", "X-Forwarded-For", "2001:db8::7", "X-Real-Ip", "198.51.100.1")
	for i, c := range []struct {
		key  Key
		want string
	}{
		{PlainHeader("X-Api-Key"), "10.0.0.1"},
		{PlainHeader("X-Api-Key").Or(Address(proxies)), "2001:db8::7"},
		{Combine(sameKey, Network(24, 48, proxies)), "2001:db8::7"},
		{Header("X-Real-Ip").Or(Address(proxies)), "2001:db8::7"},
		{Address().Or(Header("X-Real-Ip")), "198.51.100.1"},
		{Header("CF-Connecting-IP").Or(Address(proxies)), "2001:db8::7"},
	} {
		if got := formatAddress(c.key.source().inputs.resolveClientAddress(r).addr, r); got != c.want {
			t.Errorf("key %d: %s, want %s", i, got, c.want)
		}
	}
}

func TestAWarningIfTooFewProxiesAreTrusted(t *testing.T) {
	for hops, want := range map[string]bool{"198.51.100.1, 172.16.0.1": true, "192.168.0.1, 172.16.0.1": false, "172.16.0.1, 198.51.100.1": false} {
		c := alone(t)
		New(c, "ten", Address("10.0.0.0/8"))(respond(http.StatusOK)).ServeHTTP(httptest.NewRecorder(), from("10.0.0.1:80", "X-Forwarded-For", hops))
		if got := (warnings{&admit.HooksOf(c).Warned}).isLogged(proxyAddress); got != want {
			t.Errorf("%s: warned: %v", hops, got)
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
		if !addressBehindProxies(r, proxies).IsValid() {
			t.Error("the peer's address is lost")
		}
		r.Header.Set("X-Forwarded-For", forged+", 192.168.0.7, 10.0.0.2")
		if got := addressBehindProxies(r, proxies); got != listed || proxyHeadersOmitAddress(r.Header, listed) {
			t.Errorf("the client is %v", got)
		}
		r.Header.Set("X-Forwarded-For", forged+", 198.51.100.1, 192.168.0.7")
		if !followsPublicHop(r.Header, listed) {
			t.Error("the public hop is not seen")
		}
	})
}
