//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// newSidecar starts a sidecar of a node.
func newSidecar(upstream *node, b *build) *node {
	n := newNode(upstream.t, "sidecar", "--upstream", upstream.addr, "--decision-timeout", "10s").start(b)
	testnet.Eventually(n.t, n.String()+" has found its upstream", func() bool { return n.info()["upstream_up"] == "1" })
	return n
}

// borrowFor takes units of a key under policy p until the sidecar has decided from a loan. It returns how many.
func (n *node) borrowFor(key string) (taken int) {
	testnet.Eventually(n.t, n.String()+" decides from a loan", func() bool {
		n.expect("LIMIT p "+key+repeat(49, "; LIMIT p "+key), "[1 1000000 ")
		taken += 50
		return n.info()["sidecar_local_allowed"] != "0"
	})
	return taken
}

// TestBorrowers puts the sidecar and the Go client of the newest release before the current server, and the current ones before
// the release. Once they have returned their loans, the server has counted exactly what they allowed.
func TestBorrowers(t *testing.T) {
	t.Parallel()
	for borrower, lender := range map[*build]*build{newest: current, current: newest} {
		server := newNode(t, "single").start(lender)
		server.do(hotPolicy + " BORROW 500ms; POLICY SET three 3 1/d")
		counted := func(key string, taken int) {
			t.Helper()
			server.expect("LIMIT p "+key+" PEEK", fmt.Sprintf("[1 1000000 %d ", 1_000_000-taken))
		}

		sidecar := newSidecar(server, borrower)
		for _, name := range []string{"/check, inline limit", "/check, policy", "Envoy", "/limit, policy"} {
			for i, n := range []*node{sidecar, server, sidecar, server, sidecar} {
				if got := frontEnds[name](n, "shared"); (got == http.StatusOK) != (i < 3) {
					t.Errorf("%s: %s: %d for request %d under a limit of 3", n, name, got, i+1)
				}
			}
		}
		taken := sidecar.borrowFor("sidecar")
		sidecar.stop()
		counted("sidecar", taken)

		counted("client", borrower.borrowInGo(server, "client"))
	}
}

// borrowInGo takes units of a key under policy p with the build's Go client, until it has decided from a loan. It
// returns how many, when the client is closed.
func (b *build) borrowInGo(n *node, key string) (taken int) {
	if b != current {
		code, out, log := harness.Run(n.t, harness.Command{Program: filepath.Join(b.dir, "borrower"), Args: []string{n.addr, key}})
		taken, err := strconv.Atoi(out)
		if code != 0 || err != nil {
			n.t.Fatalf("the Go client of %s prints %q:\n%s", b.name, out, log)
		}
		return taken
	}
	c := n.borrower()
	testnet.Eventually(n.t, "the client decides from a loan", func() bool {
		for range 50 {
			if r, err := c.Limit(n.t.Context(), "p", key); err != nil || !r.Allowed {
				n.t.Fatalf("%s: Limit = %+v, %v", n, r, err)
			}
			taken++
		}
		return c.Stats().Loans.Allowed > 0
	})
	must(n.t, c.Close())
	return taken
}

// borrower returns a client that borrows from a node.
func (n *node) borrower() *client.Client {
	c, err := client.New(client.Options{Addrs: []string{n.addr}, Borrow: true, Timeout: testnet.Patience})
	must(n.t, err)
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

const hotPolicy = "POLICY SET p token-bucket 1000000 1000000/s"

// TestSidecarTiers wants the sidecar of each build, before a server of the other, to pass a tier on, to borrow under one,
// and to know the policy in an outage.
func TestSidecarTiers(t *testing.T) {
	t.Parallel()
	for b, upstream := range map[*build]*build{newest: current, current: newest} {
		server := newNode(t, "single").start(upstream)
		server.do("POLICY SET three 3 1/d FAIL closed TIER pro 9 1/d; POLICY SET p 1000 1/h BORROW 500ms TIER pro 1000000 1/h")
		sidecar := newSidecar(server, b)
		sidecar.expect("LIMIT three@pro k 4", "[1 9 5 ")
		sidecar.expect("CHECK three@pro k 4", " 9 1 ")
		for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
			if resp, body := sidecar.request(sidecar.http+"/limit/three@pro/k", ""); resp.StatusCode != want {
				t.Errorf("%s: /limit responds %s %s, want %d", sidecar, resp.Status, body, want)
			}
		}
		sidecar.expect("LIMIT three k", "[0 3 -6 ") // the same counter

		const taken = 2000 // more than the policy's own limit, and enough for a loan
		sidecar.expect("PING"+repeat(taken, "; LIMIT p@pro hot"), "[1 1000000 ")
		sidecar.stop()
		server.expect("LIMIT p@pro hot PEEK", fmt.Sprintf("[1 1000000 %d ", 1_000_000-taken))

		sidecar = newSidecar(server, b)
		testnet.Eventually(t, sidecar.String()+" has read the policies", func() bool {
			read := sidecar.info()["upstream_policies_read_time"]
			return read != "" && read != "0"
		})
		server.stop()
		sidecar.expect("LIMIT three other", " closed]")
	}
}
