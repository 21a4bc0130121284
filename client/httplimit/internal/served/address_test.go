package served

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
)

// from is a request from an address, with header fields as names and values in turn.
func from(peer string, fields ...string) *http.Request {
	r := httptest.NewRequest("GET", "/", nil)
	r.RemoteAddr = peer
	for i := 0; i < len(fields); i += 2 {
		r.Header.Add(fields[i], fields[i+1])
	}
	return r
}

func TestACallerCannotChooseTheKeyOfARequestWithoutOne(t *testing.T) {
	u := newSite(t, "")
	u.do("OVERRIDE|SET|p|192.168.0.0/16|OPEN")
	u.do("OVERRIDE|SET|p|198.51.100.9|BLOCK")
	c := newClient(t, client.Options{Direct: u.server})
	u.handler = New(c, "p", PlainHeader("X-Api-Key"), And("token-bucket:9:1/h", Header("X-Real-Ip")))(respond(http.StatusOK))
	for _, peer := range []string{"198.51.100.1:80", "10.0.0.1:80"} {
		naming := func(address string) *http.Request { return from(peer, "X-Real-Ip", address) }
		u.want(peer, "ynn", naming("192.0.2.1"), naming("192.0.2.2"), naming("192.168.0.1"))
	}
	u.want("a blocked address", "nny", from("198.51.100.9:80", "X-Real-Ip", "192.0.2.3", "X-Api-Key", "a"),
		from("10.0.0.1:80", "X-Real-Ip", "198.51.100.9", "X-Api-Key", "b"), from("198.51.100.1:80", "X-Real-Ip", "198.51.100.9", "X-Api-Key", "c"))
}

func TestAWarningIfRequestsWithoutAKeyCountForAProxy(t *testing.T) {
	u := newSite(t, "")
	key, address := PlainHeader("X-Api-Key"), Address("10.0.0.0/8")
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

func TestWarningsOfAnAddressInAHeader(t *testing.T) {
	for peer, want := range map[string]int{"192.0.2.1:80": 1, "10.0.0.1:80": 0, "100.64.0.1:80": 0, "@": 0} {
		u := newSite(t, "")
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
