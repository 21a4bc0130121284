//go:build integration

package embedded

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/config/drift"
)

func TestWatchOutlastsALostQuorum(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		all := startTrio(t, sim, true)
		w := all[0]
		all[1].stop()
		all[2].stop()
		w.edit(w.cfg.PoliciesFile, policiesWith(7))
		w.edit(w.cfg.PasswordFile, "new\n")
		if !w.hasPassword("new") {
			t.Error("the password waits for the policies")
		}
		w.wantDrift("unreported", "no_majority n0")
		w.pass(drift.Grace + policyCheckInterval)
		w.wantDrift("unreported!", "no_majority! n0")

		all[1].edit(all[1].cfg.PoliciesFile, policiesWith(7))
		all[1].restart(sim)
		w.pass(20 * time.Second)
		w.wantDrift("differs n2")
		if r, err := clientOf(t, client.Options{Direct: w.s}).Limit(t.Context(), "api", "k"); err != nil || r.Limit != 7 {
			t.Errorf("limit %d, %v\n%s", r.Limit, err, &w.log)
		}

		all[1].stop()
		w.edit(w.cfg.PoliciesFile, policiesWith(9))
		begun := time.Now()
		if err := w.s.Shutdown(t.Context()); err != nil || time.Since(begun) > time.Second {
			t.Errorf("the stop took %v: %v", time.Since(begun), err)
		}
	})
}

func TestWatchKeepsTheStateOfABadFile(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := startWatching(t, true)
		for option, path := range map[string]string{
			"policies": w.cfg.PoliciesFile, "rules": w.cfg.RulesFile, "envoy-rules": filepath.Join(w.cfg.EnvoyRulesPath, "a.yaml"),
			"requirepass-file": w.cfg.PasswordFile, "http-token-file": w.cfg.HTTPTokenFile,
		} {
			good, _ := os.ReadFile(path)
			kept := func() {
				t.Helper()
				w.wantFailing(option)
				if got := w.check("old"); !strings.HasPrefix(got, `"api";q=5;`) || w.check("") != "" || !w.hasPassword("old") || len(w.s.envoyRules.Origins()) != 1 {
					t.Fatalf("%s: the state has changed, the policy is %q\n%s", option, got, &w.log)
				}
			}
			for _, text := range []string{"", " \n", "# generated: do not edit\n"} {
				w.edit(path, text)
				kept()
			}
			os.Remove(path)
			w.pass(time.Minute)
			kept()
			w.edit(path, string(good))
			w.wantFailing()
		}
		if log := w.log.String(); strings.Contains(log, "SIGHUP") || strings.Count(log, "level=ERROR") != 5*4 {
			t.Errorf("want one error for each bad file:\n%s", log)
		}
	})
}

func TestALaterLeaderClearsAFailedReload(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		all := startTrio(t, sim, false)
		w := all[0]
		all[1].stop()
		all[2].stop()
		for _, n := range all {
			n.edit(n.cfg.PoliciesFile, policiesWith(7))
		}
		if err := w.s.Reload(t.Context()); err == nil {
			t.Error("a reload succeeds without a quorum")
		}
		w.wantDrift("unreported", "no_majority n0")
		all[1].restart(sim)
		all[2].restart(sim)
		w.pass(20 * time.Second)
		w.wantFailing()
		w.wantDrift()
		if infoOf(w.s)["revision"] != "2" {
			t.Errorf("the file is not adopted:\n%s", &w.log)
		}
	})
}

// startTrio starts a cluster, and returns when all nodes have reported the same policies file.
func startTrio(t *testing.T, sim *testnet.Network, automatic bool) (all [3]*watching) {
	for i, cfg := range threeNodes(t, sim) {
		w := &watching{T: t, cfg: cfg}
		w.cfg.Watch, w.cfg.Logger, w.cfg.Raft.ElectionTimeout = automatic, w.log.logger(), 3*time.Second // fewer heartbeats to simulate
		w.cfg.PoliciesFile, w.cfg.PasswordFile = file(t, "p.yaml", policiesWith(5)), file(t, "pw", "old\n")
		w.restart(sim)
		all[i] = w
	}
	testnet.Eventually(t, "all have reported", func() bool { return len(all[0].s.view.State().Reports) == len(all) })
	all[0].pass(time.Second)
	return all
}

func (w *watching) restart(sim *testnet.Network) {
	w.cfg.Network = sim.Host(w.cfg.Raft.NodeID)
	w.s = start(w.T, w.cfg)
}
