//go:build integration

package embedded

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestALastingMismatchOfPoliciesFilesIsReported(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		all := startTrio(t, sim, false)
		w := all[0]
		reload := func(burst int, nodes ...*watching) {
			for _, n := range nodes {
				n.edit(n.cfg.PoliciesFile, policiesWith(burst))
				if err := n.s.Reload(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			w.pass(time.Second)
		}
		reload(6, all[1:]...)
		w.wantDrift("differs n0")
		w.pass(3 * time.Minute)
		reload(6, w)
		w.wantDrift()
		reload(7, all[1:]...)
		w.pass(4*time.Minute + 50*time.Second) // separate delays do not add up
		w.wantMismatch(false, 0)
		w.pass(time.Minute)
		w.wantMismatch(true, 1)
		all[1].wantDrift("differs! n0")
		if infoOf(all[1].s)["policies_mismatch"] != "0" {
			t.Error("a node with the right file has a mismatch")
		}
		reload(7, w)
		w.wantMismatch(false, 1)
		w.pass(lookAtPolicies)
		if strings.Count(w.log.String(), "matches the one in force again") != 1 {
			t.Errorf("the log:\n%s", &w.log)
		}
	})
}
