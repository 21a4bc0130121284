package httplimit

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// of is the key under which a request counts under the policy p.
func (k Key) of(r *http.Request) string {
	return hashIfTooLong("p", k.source().readOrPeerAddress(r).text)
}

// from is a request from an address, with header fields as names and values in turn.
func from(peer string, fields ...string) *http.Request {
	r := httptest.NewRequest("GET", "/", nil)
	r.RemoteAddr = peer
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	return r
}

func TestAddress(t *testing.T) {
	const forwarded = "X-Forwarded-For"
	behind := Address("10.0.0.0/8", "2001:db8:1::/48", "192.0.2.9")
	for _, c := range []struct {
		what string
		key  Key
		r    *http.Request
		want string
	}{
		{"an address", Address(), from("192.0.2.1:80"), "192.0.2.1"},
		{"without a port", Address(), from("192.0.2.1"), "192.0.2.1"},
		{"a field that anybody can send", Address(), from("192.0.2.1:80", forwarded, "198.51.100.1"), "192.0.2.1"},
		{"IPv6", Address(), from("[2001:db8::1:2:3:4]:80"), "2001:db8::/64"},
		{"IPv4 in IPv6", Address(), from("[::ffff:192.0.2.1]:80"), "192.0.2.1"},
		{"a link", Address(), from("[fe80::1%eth0]:80"), "fe80::/64"},
		{"a unix socket", Address(), from("@", forwarded, "198.51.100.1"), "0.0.0.0"},

		{"behind a proxy", behind, from("10.1.2.3:80", forwarded, "198.51.100.1"), "198.51.100.1"},
		{"not behind it", behind, from("192.0.2.1:80", forwarded, "198.51.100.1"), "192.0.2.1"},
		{"a forged beginning", behind, from("10.1.2.3:80", forwarded, "203.0.113.1, 198.51.100.1"), "198.51.100.1"},
		{"a forged field", behind, from("10.1.2.3:80", forwarded, "203.0.113.1", forwarded, "198.51.100.1"), "198.51.100.1"},
		{"two proxies", behind, from("192.0.2.9:80", forwarded, "203.0.113.1, 198.51.100.1,10.9.9.9"), "198.51.100.1"},
		{"with a port", behind, from("10.1.2.3:80", forwarded, "198.51.100.1:4711"), "198.51.100.1"},
		{"IPv6 in brackets", behind, from("10.1.2.3:80", forwarded, "[2001:db8:2::1]"), "2001:db8:2::/64"},
		{"IPv6 with a port", behind, from("10.1.2.3:80", forwarded, "[2001:db8:2::1]:4711"), "2001:db8:2::/64"},
		{"a proxy with IPv6", behind, from("[2001:db8:1::1]:80", forwarded, "198.51.100.1"), "198.51.100.1"},
		{"a proxy's own request", behind, from("10.1.2.3:80"), "10.1.2.3"},
		{"proxies only", behind, from("10.1.2.3:80", forwarded, "10.0.0.1, 10.0.0.2"), "10.0.0.1"},
		{"no address", behind, from("10.1.2.3:80", forwarded, "203.0.113.1, unknown, 10.0.0.2"), "10.0.0.2"},
		{"a proxy at a unix socket", behind, from("@", forwarded, "198.51.100.1"), "198.51.100.1"},
	} {
		if got := c.key(c.r); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
	defer func() {
		if got, _ := recover().(string); !strings.Contains(got, `"10.0.0/8"`) {
			t.Errorf("a range that is none: %q", got)
		}
	}()
	Address("10.0.0/8")
}

func TestKeys(t *testing.T) {
	alice := from("192.0.2.1:80", "X-Api-Key", " alice ", "Cookie", "sid=s1")
	nobody := from("192.0.2.1:80")
	for _, c := range []struct {
		what string
		key  Key
		r    *http.Request
		want string
	}{
		{"a header field", PlainHeader("X-Api-Key"), alice, "alice"},
		{"a cookie", PlainCookie("sid"), alice, "s1"},
		{"neither", PlainHeader("X-Api-Key"), nobody, "192.0.2.1"},
		{"no cookie", PlainCookie("sid"), nobody, "192.0.2.1"},
		{"another's address", PlainHeader("X-Api-Key"), from("192.0.2.1:80", "X-Api-Key", "198.51.100.1"), "192.0.2.1"},
		{"another's address with a port", PlainHeader("X-Api-Key"), from("192.0.2.1:80", "X-Api-Key", "198.51.100.1:80"), "192.0.2.1"},
		{"such a cookie", PlainCookie("sid"), from("192.0.2.1:80", "Cookie", "sid=[2001:db8::1]:80"), "192.0.2.1"},
		{"another's network", PlainHeader("X-Api-Key"), from("192.0.2.1:80", "X-Api-Key", "2001:db8::/64"), "192.0.2.1"},
		{"a scheme", PlainHeader("Authorization"), from("192.0.2.1:80", "Authorization", "bearer  t1"), "Bearer t1"},
		{"an address in a header", Header("CF-Connecting-IP"), from("192.0.2.1:80", "CF-Connecting-IP", "2001:db8::7"), "2001:db8::/64"},
		{"a cookie after an invalid one", PlainCookie("sid"), from("192.0.2.1:80", "Cookie", `sid=\x; sid=s1; sid=s2`), "s1"},
		{"a JSON cookie", PlainCookie("sid"), from("192.0.2.1:80", "Cookie", `sid={"id":7}`), `{"id":7}`},
		{"6to4", Address(), from("[2002:c000:221:7::1]:80"), "192.0.2.33"},
		{"NAT64", Network(32, 64), from("[64:ff9b::198.51.100.2]:80"), "198.51.100.2"},
		{"NAT64 without a key", Header("X-User"), from("[64:ff9b::198.51.100.2]:80"), "198.51.100.2"},
		{"an address with a port", Header("X-Real-Ip"), from("10.0.0.1:80", "X-Real-Ip", "192.0.2.1:99"), "192.0.2.1"},
		{"the host", Header("host"), nobody, "example.com"},
		{"a blank secret", SecretHeader("X-Api-Key"), from("192.0.2.1:80", "X-Api-Key", " "), "192.0.2.1"},
		{"no secret cookie", SecretCookie("sid"), nobody, "192.0.2.1"},
		{"a combined scheme", Combine(Address(), PlainHeader("Authorization")), from("192.0.2.1:80", "Authorization", "BEARER t"), "9=192.0.2.1 8=Bearer t"},
		{"a secret cookie", SecretCookie("sid"), from("192.0.2.1:80", "Cookie", `sid="%61 b"`), fmt.Sprintf("cookie:sid(sha256)=%x", sha256.Sum256([]byte("a+b")))},
		{"a prefix", Network(24, 56), nobody, "192.0.2.0/24"},
		{"the next key", Header("X-User").Or(PlainCookie("sid")), alice, "s1"},
		{"the first key", PlainHeader("X-Api-Key").Or(PlainCookie("sid")), alice, "alice"},
		{"both", Combine(PlainHeader("X-Api-Key"), PlainCookie("sid")), alice, "5=alice 2=s1"},
	} {
		if got := c.key.of(c.r); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
		wrapped := Key(func(r *http.Request) string { return c.key(r) })
		if got := wrapped.of(c.r); got != c.want {
			t.Errorf("%s, wrapped: %q, want %q", c.what, got, c.want)
		}
	}
}

func constant(key string) Key { return func(*http.Request) string { return key } }

func TestAKeyThatIsAnAddressIsCountedAsOne(t *testing.T) {
	r := from("192.0.2.1:80")
	for key, want := range map[string]string{
		"2001:DB8:1:2:0:0:0:2": "2001:db8:1:2::/64", "[2001:db8:1:2::3]:4711": "2001:db8:1:2::/64", "fe80::4%eth0": "fe80::/64",
		"::ffff:203.0.113.7": "203.0.113.7", "203.0.113.7:4711": "203.0.113.7", "64:ff9b::203.0.113.7": "203.0.113.7",
		" 2001:db8::1 ": "2001:db8::/64", "203.0.113.7%alice": "203.0.113.7%alice", "host:2001:db8::1": "host:2001:db8::1", "2001:db8::/48": "2001:db8::/48",
	} {
		if got := constant(key).of(r); got != want {
			t.Errorf("%s counts as %s, want %s", key, got, want)
		}
		if got, want := Combine(constant(key), sameKey).of(r), fmt.Sprintf("%d=%s 1=k", len(want), want); got != want {
			t.Errorf("%s is combined to %s, want %s", key, got, want)
		}
	}
}

func TestAnOrdinaryKeyIsReadWithoutAnAllocation(t *testing.T) {
	r := from("192.0.2.1:80")
	for _, text := range []string{"alice", "4711", "a.b.c@example.com", "org:7:user:8", "f47ac10b-58cc-4372-a567-0e02b2c3d479"} {
		key := constant(text).source()
		if n := testing.AllocsPerRun(10, func() { key.readOrPeerAddress(r) }); n > 0 {
			t.Errorf("%s: %v allocations", text, n)
		}
	}
}

func TestAWarningIfAKeyIsAnotherAddress(t *testing.T) {
	for key, want := range map[string]bool{"2001:db8::1": false, "2001:db8::2": false, "2001:db8::/64": false, "2001:db8:1::1": true, "192.0.2.1:80": true} {
		out := captureLog(t)
		New(alone(t), "ten", constant(key))(respond(http.StatusOK)).ServeHTTP(httptest.NewRecorder(), from("[2001:db8::1]:80"))
		if got := strings.Contains(out.String(), "key is an address"); got != want {
			t.Errorf("%s: the log has %q", key, out)
		}
	}
}

func TestOnlyAKeyThatTheServerWouldRejectIsHashed(t *testing.T) {
	longest := strings.Repeat("x", 4096-len("p:"))
	for value, want := range map[string]string{longest: longest, longest + "x": fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(longest+"x")))} {
		if got := Header("X-User").of(from("192.0.2.1:80", "X-User", value)); got != want {
			t.Errorf("%d bytes become %.80q", len(value), got)
		}
	}
}

// Requests that differ in one part never share a limit.
func TestCombineNeverMixesParts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := rapid.SliceOfN(rapid.StringMatching(`[0-9= a]{1,6}`), 3, 3)
		a, b := parts.Draw(t, "a"), parts.Draw(t, "b")
		combined := func(values []string) string {
			var keys []Key
			for _, v := range values {
				keys = append(keys, constant(v))
			}
			return Combine(keys...).of(from("192.0.2.1:80"))
		}
		if (combined(a) == combined(b)) != slices.Equal(a, b) {
			t.Fatalf("%q and %q become %q and %q", a, b, combined(a), combined(b))
		}
	})
}

func TestAHeaderInItsUsualSpellingIsNotCopied(t *testing.T) {
	key, r := PlainHeader("Authorization").source(), from("10.0.0.1:80", "Authorization", "Bearer t")
	if n := testing.AllocsPerRun(100, func() { key.readOrPeerAddress(r) }); n > 1 { // that of emptyIfAddress
		t.Errorf("%v allocations", n)
	}
}

func TestOrCallsTheSecondKeyOnlyIfItIsNeeded(t *testing.T) {
	key := Header("X-User").Or(func(*http.Request) string { panic("the second key is called") })
	wantStatus(t, send(New(alone(t), "ten", key)(respond(http.StatusOK)), "/", "X-User", "alice"), http.StatusOK)
}
