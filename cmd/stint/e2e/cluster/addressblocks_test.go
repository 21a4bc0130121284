//go:build unix

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

const fromBlocked, fromElsewhere = " UNLESSBLOCKED 10.1.2.3", " UNLESSBLOCKED 192.0.2.1"

// startSidecar returns a single server with the policy p, and a sidecar of it that fails open.
func startSidecar(b *testbed) (server, sidecar *node) {
	server = b.Add("server")
	server.Start()
	server.Must("POLICY", "SET", "p", "10000", "10000/s", "BORROW", "500ms")
	sidecar = b.AddSidecar("sidecar", harness.Group{server})
	sidecar.Config.Fail = "open"
	sidecar.Start()
	b.Eventually("it decides", func() bool { return verdictOf(sidecar, "CHECK p other 1") == "allowed ok" })
	return server, sidecar
}

func TestASidecarBorrowsForChecksWithAnAddress(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		server, sidecar := startSidecar(b)
		// heat sends checks for 3 s, and returns how many of those in the last second were forwarded.
		heat := func(why string, address func(i int) string) int64 {
			t.Helper()
			const checks, last = 120, 40
			var before int64
			for i := range checks {
				if i == checks-last {
					before = sidecar.Info("INFO").Int("sidecar_forwarded")
				}
				during(time.Second / last)
				if got := verdictOf(sidecar, "CHECK p hot 1 WITH MODES"+address(i)); got != "allowed ok" {
					t.Fatalf("%s: check %d is %s", why, i, got)
				}
			}
			return sidecar.Info("INFO").Int("sidecar_forwarded") - before
		}
		many := func(i int) string { return fmt.Sprint(" UNLESSBLOCKED 192.0.2.", i) }
		server.Must("OVERRIDE", "SET", "p", "192.0.2.0/24", "OPEN")
		if forwarded := heat("no address is blocked", many); forwarded > 0 {
			t.Errorf("%d checks were forwarded although no address is blocked", forwarded)
		}

		server.Must("OVERRIDE", "SET", "p", "10.0.0.0/8", "BLOCK")
		const addresses = 6 // each is too cold for a loan of its own
		forwarded := heat("another address is blocked", func(i int) string { return many(i % addresses) })
		if forwarded < addresses/2 || forwarded > 3*addresses { // up to twice in a second, or more often after a collision
			t.Errorf("%d checks of %d addresses were forwarded in a second", forwarded, addresses)
		}
		for range 2 {
			wantVerdict(t, sidecar, "CHECK p hot 1"+fromBlocked, "denied blocked")
		}
	})
}

func TestASidecarRemembersWhetherTheKeyOrTheAddressIsBlocked(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		server, sidecar := startSidecar(b)
		server.Must("OVERRIDE", "SET", "p", "10.0.0.0/8", "BLOCK")
		wantVerdict(t, sidecar, "CHECK p a 1 p "+strings.Repeat("k", 5000)+" 1"+fromBlocked, "denied blocked blocked")
		wantVerdict(t, sidecar, "CHECK p b 1"+fromBlocked, "denied blocked")
		wantVerdict(t, sidecar, "CHECK p b 1"+fromElsewhere, "allowed ok")
		wantVerdict(t, sidecar, "CHECK p b 1", "allowed ok")
		wantVerdict(t, sidecar, "CHECK p 10.9.9.9 1", "denied blocked")
		server.Must("OVERRIDE", "SET", "p", "bad", "BLOCK")
		wantVerdict(t, sidecar, "CHECK p bad 1"+fromBlocked, "denied blocked")
		server.Kill()
		during(time.Second)
		wantVerdict(t, sidecar, "CHECK p a 1"+fromBlocked, "denied blocked")
		wantVerdict(t, sidecar, "CHECK p a 1"+fromElsewhere, "allowed open")
		wantVerdict(t, sidecar, "CHECK p a 1", "allowed open")
		wantVerdict(t, sidecar, "CHECK p b 1"+fromBlocked, "denied blocked")
		wantVerdict(t, sidecar, "CHECK p new 1 UNLESSBLOCKED 10.9.9.9", "denied blocked")
		wantVerdict(t, sidecar, "CHECK p bad 1"+fromElsewhere, "denied blocked")
		wantVerdict(t, sidecar, "CHECK p bad 1", "denied blocked")
		if got := replyOf(sidecar, "LIMIT p new"+fromBlocked); !strings.HasSuffix(got, " address]") {
			t.Errorf("a new key from the blocked address: %s", got)
		}
	})
}

// The node that splits a check looks up the address of an invalid key in its own state.
func TestAnInvalidKeyWithAnAddressDoesNotStallAShard(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.startShards([]int{1, 1}, nil)
		via := s.nodes[0]
		s.finish(via, rebalance)
		via.Must("POLICY", "SET", "p", "5", "1/h")
		via.Must("OVERRIDE", "SET", "p", "10.0.0.0/8", "BLOCK")
		for shard := 1; shard <= 2; shard++ {
			key := s.tagOn(via, shard)
			line := "CHECK p " + strings.Repeat("k", 5000) + " 1 p " + key + " 1" + fromElsewhere
			if got := verdictOf(via, line); !strings.HasPrefix(got, "ERR") {
				t.Errorf("an invalid key gets %s", got)
			}
			via.Must("DBSIZE") // locks every stripe
			wantVerdict(t, via, "CHECK p "+key+" 1", "allowed ok")
		}
	})
}
