//go:build integration && unix

package cluster

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestWhatFailureModesAllowWithoutAQuorumIsReported(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		g := b.AddGroup("n", 3)
		for _, n := range g {
			n.Config.HTTPAddr = b.Addr()
		}
		g.Start()
		leader := g.AwaitLeader()
		leader.Must(strings.Fields(openPlan)...)
		follower, sidecar := g.Without(leader)[0], b.AddSidecar("sidecar", g)
		sidecar.Start()
		b.Eventually("the sidecar decides", func() bool { return strings.HasSuffix(replyOf(sidecar, "LIMIT plan acme 0"), " ok]") })
		<-time.After(2 * time.Second)
		for _, n := range g {
			b.Isolate(n.Name, g.Names()...)
		}
		<-time.After(5 * time.Second)
		for _, n := range []*node{follower, sidecar, sidecar, sidecar} {
			for _, command := range []string{"LIMIT plan acme 10", "LIMITALL plan acme 10", "CHECK plan acme 10", "LIMIT plan acme 10 PEEK"} {
				if got := replyOf(n, "%s", command); !strings.Contains(got, " open]") {
					t.Fatalf("%s on %s: %s", command, n.Name, got)
				}
			}
		}
		web := http.Client{Transport: &http.Transport{DialContext: b.Dialer(harness.Operator), DisableKeepAlives: true}}
		body := strings.NewReader(`{"checks": [{"policy": "plan", "key": "acme", "cost": 10}]}`)
		response, err := web.Post("http://"+follower.Config.HTTPAddr+"/v1/check", "application/json", body)
		if err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusOK {
			t.Fatal(response, err)
		}
		b.Heal()
		g.AwaitServing()
		wantAllowed(b, leader, 13)

		old := g.AwaitLeader()
		old.Kill()
		wantAllowed(b, g.AwaitLeader(old), 13)
	})
}
