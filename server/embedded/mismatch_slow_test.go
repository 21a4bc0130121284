//go:build slow

package embedded

import (
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/health"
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
		w.pass(policyCheckInterval)
		if strings.Count(w.log.String(), "matches the active configuration again") != 1 {
			t.Errorf("the log:\n%s", &w.log)
		}
	})
}

func (w *watching) wantMismatch(want bool, warnings int) {
	w.Helper()
	info, metrics := infoOf(w.s), get(w.s.AdminHandler(), "/metrics").Body.String()
	problems := health.Judge(info)
	if (info["policies_mismatch"] == "1") != want || info["reload_failing"] != "" ||
		(len(problems) == 1 && problems[0].Name == "policies") != want ||
		strings.Contains(metrics, "\nstint_policies_failing 1\n") != want ||
		strings.Count(w.log.String(), "differs from the active configuration") != warnings {
		w.Fatalf("want %t and %d warnings: INFO has %q, the problems are %v\n%s", want, warnings, info["policies_mismatch"], problems, &w.log)
	}
}

// Here no revision has the policies.
func TestANodeWithoutThePoliciesFileIsReported(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := &watching{T: t}
		w.s = start(t, Config{Logger: w.log.logger()})
		agree := func() {
			tx := w.s.ks.Begin(0)
			defer tx.End()
			tx.ReleasePolicies()
		}
		w.pass(6 * time.Minute)
		w.wantMismatch(false, 0)
		for burst := 6; burst < 8; burst++ { // separate delays do not add up
			w.replicate(policiesWith(burst))
			w.pass(4 * time.Minute)
			w.wantMismatch(false, 0)
			agree()
			w.pass(policyCheckInterval)
		}
		for burst := 8; burst < 10; burst++ { // further edits elsewhere do not restart the wait
			w.replicate(policiesWith(burst))
			w.pass(3 * time.Minute)
		}
		w.wantMismatch(true, 1)
		w.pass(time.Hour)
		w.wantMismatch(true, 1)
		agree()
		w.wantMismatch(false, 1)
		w.pass(policyCheckInterval)
		if strings.Count(w.log.String(), "matches the active configuration again") != 1 {
			t.Errorf("the log:\n%s", &w.log)
		}
		w.replicate(policiesWith(10))
		w.pass(6 * time.Minute)
		w.wantMismatch(true, 2)
	})
}
