package served

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
)

func keyed(address, key string) *http.Request { return from(address+":80", "X-Api-Key", key) }

// everyWay runs a test for each way in which a client reaches a server, with the policies p and q. The user of a
// connection has only the command of the check.
func everyWay(t *testing.T, borrow bool, test func(*testing.T, *site, *client.Client)) {
	for _, way := range []string{"connection", "retry", "direct", "connection, two limits", "direct, two limits"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				u := newSite(t, "user one on >s ~p:* +limit +borrow\nuser two on >s ~p:* ~q:* +limitall +borrow")
				u.do("POLICY|SET|p|10000|10000/s")
				u.do("POLICY|SET|q|10000|10000/s")
				o := client.Options{Dial: u.server.Dial, Username: "one", Password: "s"}
				var options []Option
				if strings.HasSuffix(way, "two limits") {
					o.Username, options = "two", []Option{And("q", sameKey)}
				}
				if way == "retry" {
					o.Retry = 100 * time.Millisecond
				}
				if strings.HasPrefix(way, "direct") {
					o = client.Options{Direct: u.server}
				}
				o.Mode, o.Borrow = client.Open, borrow
				c := newClient(t, o)
				u.handler = New(c, "p", PlainHeader("X-Api-Key"), options...)(respond(http.StatusOK))
				test(t, u, c)
			})
		})
	}
}

func (u *site) want(when, want string, requests ...*http.Request) {
	u.t.Helper()
	if got := u.passes(requests...); got != want {
		u.t.Errorf("%s: passed %s, want %s", when, got, want)
	}
}

func TestABlockIsRememberedForWhomItWasSet(t *testing.T) {
	everyWay(t, false, func(_ *testing.T, u *site, _ *client.Client) {
		const good, bad, pardoned, brief = "192.0.2.1", "198.51.100.7", "203.0.113.1", "203.0.113.2"
		u.do("OVERRIDE|SET|p|198.51.100.0/24|BLOCK")
		u.do("OVERRIDE|SET|p|" + pardoned + "|BLOCK")
		u.do("OVERRIDE|SET|p|" + brief + "|BLOCK|FOR|1m")
		u.do("OVERRIDE|SET|p|mallory|BLOCK")
		u.want("online", "ynnnn", keyed(good, "alice"), keyed(bad, "alice"), keyed(bad, "mallory"),
			keyed(pardoned, "bob"), keyed(brief, "bob"))
		u.do("OVERRIDE|DEL|p|" + pardoned + "|BLOCK")
		u.want("after the block", "y", keyed(pardoned, "carol"))

		_ = u.server.Shutdown(context.Background())
		u.want("blocked addresses", "nnnn", keyed(bad, "alice"), keyed(bad, "new"), keyed(bad, ""), keyed(brief, "new"))
		u.want("a blocked key", "nn", keyed(good, "mallory"), keyed("192.0.2.2", "mallory"))
		u.want("bystanders", "yyy", keyed(good, "alice"), keyed(good, "bob"), keyed(pardoned, "bob"))
		time.Sleep(time.Minute)
		u.want("after the block's end", "y", keyed(brief, "bob"))
	})
}

func TestLoansServeNoBlockedAddress(t *testing.T) {
	everyWay(t, true, func(t *testing.T, u *site, c *client.Client) {
		// load sends 200 requests in 1 s, and returns how many have passed and how many of those by a loan.
		load := func(address func(int) string) (passed, lent int) {
			before := c.Stats().Loans.Allowed
			for i := range 200 {
				passed += strings.Count(u.passes(keyed(address(i), "hot")), "y")
				time.Sleep(5 * time.Millisecond)
			}
			return passed, int(c.Stats().Loans.Allowed - before)
		}
		many := func(i int) string { return fmt.Sprint("203.0.113.", i) }
		u.do("OVERRIDE|SET|p|10.1.1.1|OPEN") // only blocks of addresses matter
		load(many)
		if passed, lent := load(many); passed != 200 || lent < 180 {
			t.Errorf("of many addresses, %d have passed, %d by a loan", passed, lent)
		}

		u.do("OVERRIDE|SET|p|203.0.113.1|BLOCK")
		u.do("OVERRIDE|SET|p|203.0.113.2|1|1/h") // a limit of the address does not apply to its keys
		two := func(i int) string { return many(1 + i%2) }
		load(two)
		load(two)
		if passed, lent := load(two); passed != 100 || lent < 90 {
			t.Errorf("of a blocked address and another, %d have passed, %d by a loan", passed, lent)
		}

		u.do("OVERRIDE|SET|p|203.0.113.2|BLOCK")
		load(two)
		if passed, _ := load(two); passed != 0 {
			t.Errorf("%d have passed a second after the block", passed)
		}
	})
}

func TestARefundGoesBackToTheLoanOfAllAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newSite(t, "user app on >s ~p:* +limit +borrow")
		u.do("POLICY|SET|p|10000|10000/s")
		c := newClient(t, client.Options{Dial: u.server.Dial, Username: "app", Password: "s", Borrow: true})
		refunding := false
		u.handler = New(c, "p", sameKey, Refund(func(int) bool { return refunding }))(respond(http.StatusOK))
		for i := range 200 {
			refunding = i == 199
			time.Sleep(7 * time.Millisecond)
			u.want("a hot key", "y", keyed("192.0.2.1", ""))
		}
		if u.log.Len() > 0 { // the user lacks REFUND
			t.Errorf("the log has %s", &u.log)
		}
	})
}
