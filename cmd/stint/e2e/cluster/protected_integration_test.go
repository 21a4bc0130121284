//go:build integration && unix

package cluster

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

func TestAStrangerSpendsNothingThroughAFollowerOrASidecar(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		exposedAddr := func() string { return strings.Replace(b.Addr(), "127.0.0.1", "0.0.0.0", 1) }
		g := b.AddGroup("n", 3)
		for _, n := range g {
			n.Config.HTTPAddr = exposedAddr()
		}
		g.Start()
		leader := g.AwaitLeader()
		g.AwaitServing()
		sidecar := b.AddSidecar("sidecar", g)
		sidecar.Config.HTTPAddr = exposedAddr()
		sidecar.Start()
		b.Network().SetSource("stranger", netip.MustParseAddr("192.0.2.1"))

		wantStatus := func(from string, n *node, want int) {
			t.Helper()
			web := &http.Client{Transport: &http.Transport{DialContext: b.Dialer(from), DisableKeepAlives: true}}
			addr := strings.Replace(n.Config.HTTPAddr, "0.0.0.0", "127.0.0.1", 1)
			response, err := web.Get("http://" + addr + "/limit/token-bucket:1:1%2Fd/" + n.Name)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if response.StatusCode != want {
				t.Errorf("%s gets %d from %s, want %d", from, response.StatusCode, n.Name, want)
			}
		}
		for _, n := range (harness.Group{g.Without(leader)[0], sidecar}) {
			wantStatus("stranger", n, http.StatusUnauthorized)
			wantStatus(harness.Operator, n, http.StatusOK)
			wantStatus(harness.Operator, n, http.StatusTooManyRequests)
		}
	})
}
