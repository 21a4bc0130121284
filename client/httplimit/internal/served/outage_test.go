package served

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
)

// link is a network path to a site's server that a test can cut.
type link struct {
	site *site

	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

func (l *link) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCut {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("the link is cut")}
	}
	conn, err := l.site.server.Dial(ctx, network, addr)
	if err == nil {
		l.conns = append(l.conns, conn)
	}
	return conn, err
}

func (l *link) setCut(isCut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isCut = isCut
	for _, conn := range l.conns {
		_ = conn.Close()
	}
}

// overLink runs a test in virtual time, with a client that has no option but its way to the server.
func overLink(t *testing.T, test func(*testing.T, *site, *link, *client.Client)) {
	synctest.Test(t, func(t *testing.T) {
		u := newSite(t, "")
		u.do("POLICY|SET|exact|calendar-window|10|lifetime")
		u.do("POLICY|SET|login|10|1/h|FAIL|closed")
		time.Sleep(time.Second) // a refund rounds its age up, which must not reach back before the policies
		l := &link{site: u}
		test(t, u, l, newClient(t, client.Options{Dial: l.dial}))
	})
}

func TestFailOrElseThePolicyDecidesInAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		policy  string
		options []Option
		want    int
	}{
		"an open policy":  {"p", nil, 200},
		"a closed policy": {"login", nil, 503},
		"a closed And":    {"p", []Option{And("login", sameKey)}, 503},
		"a closed tier":   {"login", []Option{Tier(func(*http.Request) string { return "pro" })}, 503},
		"Fail closed":     {"p", []Option{Fail(client.Closed)}, 503},
		"Fail open":       {"login", []Option{Fail(client.Open)}, 200},
	} {
		t.Run(name, func(t *testing.T) {
			overLink(t, func(t *testing.T, _ *site, l *link, limits *client.Client) {
				h := New(limits, c.policy, sameKey, c.options...)(respond(http.StatusOK))
				time.Sleep(time.Second) // no request and no Require
				l.setCut(true)
				w := send(h, "/")
				wantStatus(t, w, c.want)
				if w.Header().Get("RateLimit") != "" || strings.Contains(w.Body.String(), "violated-policies") {
					t.Errorf("no limit was checked, but the response is %v %s", w.Header(), w.Body)
				}
			})
		})
	}
}

func TestAnIdleMiddlewareLearnsAnEdit(t *testing.T) {
	overLink(t, func(t *testing.T, u *site, l *link, _ *client.Client) {
		limits := newClient(t, client.Options{Dial: l.dial, Mode: client.Policy})
		h := New(limits, "p", sameKey)(respond(http.StatusOK))
		time.Sleep(time.Second)
		u.do("POLICY|SET|p|1|1/h|FAIL|closed")
		time.Sleep(10 * time.Second)
		l.setCut(true)
		wantStatus(t, send(h, "/"), http.StatusServiceUnavailable)
	})
}

func TestARefundOutlastsAnOutage(t *testing.T) {
	overLink(t, func(t *testing.T, _ *site, l *link, limits *client.Client) {
		limited := New(limits, "exact", sameKey, costing(3), Refund(func(int) bool { return true }))
		send(limited(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			l.setCut(true)
			w.WriteHeader(http.StatusOK)
		})), "/")
		time.Sleep(8 * time.Second)
		l.setCut(false)
		time.Sleep(10 * time.Second)
		wantCharged(t, limits, 0)
	})
}

func TestAClosedClientGives503(t *testing.T) {
	overLink(t, func(t *testing.T, u *site, l *link, _ *client.Client) {
		for name, o := range map[string]client.Options{
			"no mode": {Dial: l.dial}, "open": {Dial: l.dial, Mode: client.Open}, "direct": {Direct: u.server, Mode: client.Policy},
			"no server": {Mode: client.Local, Policies: policies},
		} {
			for _, options := range [][]Option{nil, {Fail(client.Open)}, {And("p", sameKey)}} {
				limits := newClient(t, o)
				h := New(limits, "exact", sameKey, options...)(respond(http.StatusOK))
				_ = limits.Close()
				if w := send(h, "/"); w.Code != http.StatusServiceUnavailable {
					t.Errorf("%s: the status is %d", name, w.Code)
				}
			}
		}
	})
}

func TestAnUnknownPolicyLiftsNoOtherLimit(t *testing.T) {
	overLink(t, func(t *testing.T, u *site, l *link, _ *client.Client) {
		limits := newClient(t, client.Options{Dial: l.dial, Mode: client.Policy})
		u.do("POLICY|SET|slots|concurrency|1|1m")
		var observed error
		observe := Observe(func(_ *http.Request, _ *Decision, err error) { observed = err })
		refund := Refund(func(status int) bool { return status >= 500 })
		limited := New(limits, "typo", sameKey, And("exact", sameKey), AndRunning("slots", sameKey), costing(5), refund, observe)

		wantStatus(t, send(limited(respond(http.StatusBadGateway)), "/"), http.StatusBadGateway)
		wantCharged(t, limits, 0)

		w := send(limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			wantStatus(t, send(limited(respond(http.StatusOK)), "/"), http.StatusTooManyRequests) // the slot is taken
		})), "/")
		got := field(w, "RateLimit")
		if !strings.Contains(got, `"exact";r=5`) || strings.Contains(got, "typo") || !errors.Is(observed, client.ErrUnknownPolicy) {
			t.Errorf("RateLimit is %s, and the error %v", got, observed)
		}
		wantStatus(t, send(limited(respond(http.StatusOK)), "/"), http.StatusOK)
		wantStatus(t, send(limited(respond(http.StatusOK)), "/"), http.StatusTooManyRequests)
	})
}

func TestAnUnknownPolicyThatFailsClosedChargesNothing(t *testing.T) {
	overLink(t, func(t *testing.T, u *site, _ *link, limits *client.Client) {
		open := New(limits, "typo", sameKey, And("p", sameKey))
		h := open(New(limits, "exact", sameKey, And("typo", sameKey), Fail(client.Closed))(respond(http.StatusOK)))
		wantStatus(t, send(h, "/"), http.StatusServiceUnavailable)
		wantCharged(t, limits, 0)

		u.do("POLICY|SET|typo|1|1/h")
		u.do("OVERRIDE|SET|p|k|OPEN")
		wantStatus(t, send(h, "/"), http.StatusOK)
		wantStatus(t, send(h, "/"), http.StatusTooManyRequests)
	})
}
