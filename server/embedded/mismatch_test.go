package embedded

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/rules"
)

// replicate puts policies in force as another node's file would.
func (w *watching) replicate(text string) {
	w.Helper()
	other, err := rules.Open(file(w.T, "other.yaml", text), true, w.s.log)
	if err != nil {
		w.Fatal(err)
	}
	tx := w.s.ks.Begin(0)
	defer tx.End()
	if err := other.Begin(tx); err != nil {
		w.Fatal(err)
	}
}

func (w *watching) wantMismatch(want bool, warnings int) {
	w.Helper()
	info, metrics := infoOf(w.s), get(w.s.AdminHandler(), "/metrics").Body.String()
	problems := health.Judge(info)
	if (info["policies_mismatch"] == "1") != want || info["reload_failing"] != "" ||
		(len(problems) == 1 && problems[0].Name == "policies") != want ||
		strings.Contains(metrics, "\nstint_policies_failing 1\n") != want ||
		strings.Count(w.log.String(), "differs from the one in force") != warnings {
		w.Fatalf("want %t and %d warnings: INFO has %q, the problems are %v\n%s", want, warnings, info["policies_mismatch"], problems, &w.log)
	}
}

// wantDrift compares the findings of INFO. Each is its cause, "!" if it is a problem, and its nodes.
func (w *watching) wantDrift(want ...string) {
	w.Helper()
	var got []string
	for _, d := range infoOf(w.s).Drift() {
		if d.IsProblem {
			d.Cause += "!"
		}
		got = append(got, strings.Join(append([]string{d.Cause}, d.Nodes...), " "))
	}
	if !slices.Equal(got, want) {
		w.Fatalf("the drift is %q, want %q\n%s", got, want, &w.log)
	}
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

func (w *watching) stop() {
	w.Helper()
	if err := w.s.Shutdown(w.Context()); err != nil {
		w.Fatal(err)
	}
}

// Here no revision has the policies, as in a cluster with nodes of an earlier release.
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
			w.pass(lookAtPolicies)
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
		w.pass(lookAtPolicies)
		if strings.Count(w.log.String(), "matches the one in force again") != 1 {
			t.Errorf("the log:\n%s", &w.log)
		}
		w.replicate(policiesWith(10))
		w.pass(6 * time.Minute)
		w.wantMismatch(true, 2)
	})
}

func TestARuleWithoutItsPolicyIsAProblemAtOnce(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := startWatching(t, false)
		want := func(rules, text string) {
			t.Helper()
			info, metrics := infoOf(w.s), get(w.s.AdminHandler(), "/metrics").Body.String()
			problems := fmt.Sprint(health.Judge(info))
			if info["rules_without_policy"] != rules || !strings.Contains(metrics, "\nstint_rules_without_policy "+rules+"\n") || !strings.Contains(problems, text) {
				t.Fatalf("%s rules lack their policy, want %s and %q in %s", info["rules_without_policy"], rules, text, problems)
			}
		}
		reload := func(path, text string) {
			w.edit(path, text)
			if w.s.Reload(t.Context()) != nil {
				t.Fatal(w.log.String())
			}
		}
		r := redisOf(t, w.s)
		do(t, r, "AUTH", "old")
		reload(w.cfg.RulesFile, "rules:\n- {match: {path: /a}, policy: api}\n- policy: later\n")
		want("1", `A rule names a policy that does not exist: the one at `+w.cfg.RulesFile+`:3 (policy "later")`)
		do(t, r, "POLICY", "SET", "later", "concurrency", "5", "1m")
		want("1", "limits concurrency")
		do(t, r, "POLICY", "SET", "later", "5", "1/s")
		want("0", "[]")
		reload(w.cfg.PoliciesFile, strings.Replace(policiesWith(5), "api", "other", 1))
		want("1", "last definition")
		if log := w.log.String(); !strings.Contains(log, "a revision has dropped the policy 'api'") || strings.Contains(log, "there is no policy 'api'") {
			t.Errorf("the log about a policy that still decides:\n%s", log)
		}
		do(t, r, "POLICY", "DEL", "later")
		want("2", "does not exist")
		w.wantDrift("no_policy!", "retired_policy!", "unconfirmed")
	})
}
