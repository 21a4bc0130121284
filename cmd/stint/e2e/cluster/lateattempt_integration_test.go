//go:build integration && unix

package cluster

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	goclient "github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// frozenUpstream is a sidecar whose node has frozen, so that the sidecar resends each check to another node. When the
// frozen node resumes, it runs the first attempt.
type frozenUpstream struct {
	*testbed
	sidecar, healthy *harness.Node
	client           *goclient.Client
}

func freezeUpstream(t *testing.T, b *testbed) *frozenUpstream {
	g := b.AddGroup("n", 3)
	g.Start()
	leader := g.AwaitLeader()
	frozen := g.Without(leader)[0]
	leader.Must("POLICY", "SET", "p", "calendar-window", "100", "month", "HISTORY", "12")
	f := &frozenUpstream{testbed: b, sidecar: b.AddSidecar("sidecar", g), healthy: leader}
	for _, n := range g.Without(frozen) { // so that it chooses the other node
		b.SetFault(f.sidecar.Name, n.Name, testnet.Fault{Refuse: true})
	}
	f.sidecar.Start()
	b.Eventually("it decides", func() bool { return verdictOf(f.sidecar, "CHECK p other 0 ID a") == "allowed repeat" })

	var err error
	f.client, err = goclient.New(goclient.Options{Addrs: []string{f.sidecar.Addr()}, Dial: b.Dialer("app")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.client.Close() })
	if _, err := f.client.Limit(t.Context(), "p", "other", goclient.Cost(0)); err != nil {
		t.Fatal(err)
	}
	b.Heal()
	b.SetFault(f.sidecar.Name, frozen.Name, testnet.Fault{Hold: true})
	return f
}

// wake lets the first attempts arrive after a minute, and then checks the caller's usage.
func (f *frozenUpstream) wake(wantUsed int64) {
	f.T.Helper()
	<-time.After(time.Minute)
	f.Heal()
	<-time.After(time.Second)
	if used := usedOf(f.healthy, "p:192.0.2.1"); used != wantUsed {
		f.T.Errorf("%d are used after the node has resumed, want %d", used, wantUsed)
	}
}

func TestALateAttemptOfAnAllowedCheckIsNotBilledAgain(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		f := freezeUpstream(t, b)
		if r, err := f.client.Limit(t.Context(), "p", "192.0.2.1", goclient.Cost(5)); err != nil || !r.Allowed {
			t.Fatalf("%+v, %v", r, err)
		}
		f.wake(5)
	})
}

func TestALateAttemptOfADeniedCheckIsNotCharged(t *testing.T) {
	for name, isDenied := range map[string]func(*testing.T, *goclient.Client) bool{
		"Limit": func(t *testing.T, c *goclient.Client) bool {
			r, err := c.Limit(t.Context(), "p", "192.0.2.1")
			return err == nil && r.Reason == "quota"
		},
		"Reserve": func(t *testing.T, c *goclient.Client) bool {
			r, err := c.Reserve(t.Context(), []goclient.Request{goclient.For("p", "192.0.2.1", goclient.Cost(60))})
			return err == nil && r.Reason == "quota"
		},
		"middleware": func(t *testing.T, c *goclient.Client) bool {
			w := httptest.NewRecorder()
			httplimit.New(c, "p", httplimit.Address())(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			return w.Code == http.StatusTooManyRequests
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				f := freezeUpstream(t, b)
				f.healthy.Must("LIMIT", "p", "192.0.2.1", "100", "ID", "earlier")
				if !isDenied(t, f.client) {
					t.Fatal("a spent key is not denied")
				}
				f.healthy.Must("SETTLE", "p:192.0.2.1", "earlier", "10") // makes room for the first attempt
				f.wake(10)
			})
		})
	}
}
