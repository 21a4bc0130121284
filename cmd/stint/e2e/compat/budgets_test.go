//go:build compat && unix

package compat

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// report sends a descriptor with its own hits_addend, and returns whether it is allowed.
func (n *node) report(key, value string, hits int) bool {
	body := fmt.Sprintf(`{"domain": "ai", "descriptors": [{"entries": [{"key": %q, "value": %q}], "hits_addend": %d}]}`, key, value, hits)
	reply, _ := n.request(n.http+"/json", body)
	return reply.StatusCode == http.StatusOK
}

func (n *node) chargesDeniedCost(key, value string) bool {
	return !n.report(key, value, 1500) && !n.report(key, value, 0)
}

// TestOlderBudgets upgrades descriptors that omit "force". The upgrade must fix the budget, and change no bill.
func TestOlderBudgets(t *testing.T) {
	eachRelease(t, named("0.9"), func(t *testing.T, old *build) {
		server := newNode(t, "single")
		server.withoutRules = true
		server.start(old)
		server.do("POLICY SET budget calendar-window 1000 month")
		server.do("POLICY SET history calendar-window 1000 month HISTORY 3")
		server.do("POLICY SET credits calendar-window 1000 month")
		server.do("GRANT credits other 5 ID order")
		must(t, server.applyText("domain: ai\ndescriptors: [{key: budget, policy: budget}, {key: history, policy: history}, {key: credits, policy: credits}]\n"))
		sidecar := newNode(t, "sidecar", "--upstream", server.addr, "--decision-timeout", "10s")
		sidecar.withoutRules = true
		sidecar.start(old)
		testnet.Eventually(t, "the sidecar has the rules", func() bool { return sidecar.info()["revision"] == "1" })
		verifyBills := func(n *node, caller string) {
			t.Helper()
			for _, key := range []string{"history", "credits"} {
				if n.report(key, caller, 1500) || !n.report(key, caller, 1000) {
					t.Errorf("%s has allowed or charged a cost above the limit of %s", n, key)
				}
			}
		}
		verifyBills(sidecar, "before")

		sidecar.stop()
		server.stop()
		server.start(current)
		testnet.Eventually(t, "the sidecar is ready", sidecar.start(current).isReady)
		tries := 0
		for _, n := range []*node{server, sidecar} {
			testnet.Eventually(t, n.String()+" charges a denied cost", func() bool {
				tries++
				caller := fmt.Sprint(tries)
				return n.report("budget", caller, 1) && n.chargesDeniedCost("budget", caller)
			})
			verifyBills(n, n.name)
		}
		status := current.run(t, "status", "--addr", server.addr)
		if !strings.Contains(status, `(policy "history")`) || !strings.Contains(status, `(policy "credits")`) || strings.Contains(status, `(policy "budget")`) {
			t.Errorf("status names the wrong descriptors:\n%s", status)
		}

		server.do("POLICY SET budget calendar-window 1000 month HISTORY 3")
		server.stop()
		if !server.start(current).chargesDeniedCost("budget", "billed") {
			t.Error("the budget has stopped limiting since its policy became billed")
		}
	})
}
