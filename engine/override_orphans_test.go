package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

func TestDeletingAPolicyLeavesItsOverridesToSweep(t *testing.T) {
	const n = 20_000
	ks, key := withOverrides(t, n, Options{})
	tx := ks.Begin(t0)
	p := tx.Policy([]byte("api")).Policy
	tx.DeletePolicy([]byte("api"))
	if err := tx.SetPolicy(p); err != nil {
		t.Fatal(err)
	}
	if err := tx.SetOverride(tx.Policy([]byte("api")), key(0), Override{Rule: policy.Open, Until: Forever}); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if _, ok := tx.Override(tx.Policy([]byte("api")), key(i)); ok != (i == 0) {
			t.Fatalf("key %d has an override: %v", i, ok)
		}
	}
	tx.End()
	if left := ks.Stats(t0).Overrides; left < n/2 {
		t.Errorf("the deletion has waited until only %d of %d overrides were left", left, n)
	}
	before := freeze(t, ks).Hash()
	for ks.Sweep(64) {
	}
	if left := ks.Stats(t0).Overrides; left != 1 {
		t.Errorf("%d overrides are left after the sweep, want the new one", left)
	}
	if freeze(t, ks).Hash() != before {
		t.Error("the state's hash depends on how far a node has swept")
	}
}
