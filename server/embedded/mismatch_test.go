package embedded

import (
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

func TestALastingMismatchOfPoliciesFilesIsReported(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := startWatching(t, false)
		reload := func(burst int) {
			w.edit(w.cfg.PoliciesFile, policiesWith(burst))
			if err := w.s.Reload(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for burst := 6; burst < 8; burst++ { // separate delays do not add up
			w.replicate(policiesWith(burst))
			w.pass(4 * time.Minute)
			w.wantMismatch(false, 0)
			reload(burst)
			w.pass(lookAtPolicies)
		}
		for burst := 8; burst < 10; burst++ { // further edits elsewhere do not restart the wait
			w.replicate(policiesWith(burst))
			w.pass(3 * time.Minute)
		}
		w.wantMismatch(true, 1)
		w.pass(time.Hour)
		w.wantMismatch(true, 1)
		reload(9)
		w.wantMismatch(false, 1)
		if w.pass(lookAtPolicies); strings.Count(w.log.String(), "matches the one in force again") != 1 {
			t.Errorf("the log:\n%s", &w.log)
		}
		w.replicate(policiesWith(10))
		w.pass(6 * time.Minute)
		w.wantMismatch(true, 2)
	})
}

func TestANodeWithoutThePoliciesFileIsReported(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		w := &watching{T: t}
		w.s = start(t, Config{Logger: w.log.logger()})
		w.pass(6 * time.Minute)
		w.wantMismatch(false, 0)
		w.replicate(policiesWith(5))
		w.pass(6 * time.Minute)
		w.wantMismatch(true, 1)
	})
}
