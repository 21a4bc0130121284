//go:build integration

package embedded

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/internal/revision/drift"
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
		w.pass(drift.Grace + lookAtPolicies)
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
