package embedded

import (
	"fmt"
	"slices"
	"strings"
	"testing"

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

func (w *watching) stop() {
	w.Helper()
	if err := w.s.Shutdown(w.Context()); err != nil {
		w.Fatal(err)
	}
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
		want("1", `A rule names a policy that does not exist: the rule at `+w.cfg.RulesFile+`:3 (policy "later")`)
		do(t, r, "POLICY", "SET", "later", "concurrency", "5", "1m")
		want("1", "limits concurrency")
		do(t, r, "POLICY", "SET", "later", "5", "1/s")
		want("0", "[]")
		reload(w.cfg.PoliciesFile, strings.Replace(policiesWith(5), "api", "other", 1))
		want("0", "[]")
		w.wantDrift("omitted")
		do(t, r, "REVISION", "APPLY", "CONFIRM", "FILE", "policies", "p", "policies: {}", "FILE", "rules", "r", "rules: []")
		reload(w.cfg.RulesFile, "rules:\n- {match: {path: /b}, policy: api}\n- policy: later\n")
		want("1", "last definition")
		if log := w.log.String(); !strings.Contains(log, "a revision has dropped the policy 'api'") || strings.Contains(log, "there is no policy 'api'") {
			t.Errorf("the log about a policy that still decides:\n%s", log)
		}
		do(t, r, "POLICY", "DEL", "later")
		want("2", "does not exist")
		w.wantDrift("no_policy!", "retired_policy!", "applied")
	})
}
