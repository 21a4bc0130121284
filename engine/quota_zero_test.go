package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

func TestAnOverrideOfZeroRaisesTheLevelOfItsPolicy(t *testing.T) {
	tx := newKeyspace(t, Options{}).NewOverlay().Begin(t0)
	define(t, tx, "calendar-window 10 month")
	overrideAcme(t, tx, "0 month FOR 1h")
	p := tx.Policy(proName)
	if got := tx.Holding(p, acmeKey).Limit.A; got != 0 || p.Level() != policy.OverageLevel {
		t.Errorf("the key has the limit %d, and its policy the level %d", got, p.Level())
	}
}
