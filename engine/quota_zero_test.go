package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// An older release would ignore an override of 0, and give the key the limit of its policy.
func TestALimitOfZeroWaitsForItsFormatLevel(t *testing.T) {
	o := newKeyspace(t, Options{}).NewOverlay()
	o.Level = policy.OverageLevel - 1
	tx := o.Begin(t0)
	define(t, tx, "calendar-window 10 month")
	overrideAcme(t, tx, "500 month")
	zero := parsePro(t, "0 month")
	errOverride := tx.SetOverride(tx.Policy(proName), acmeKey, Override{Rule: policy.OtherLimit, Limit: zero.Limit, Until: Forever})
	if errPolicy := tx.SetPolicy(zero); errPolicy != ErrLevel || errOverride != ErrLevel {
		t.Errorf("a policy: %v; an override: %v", errPolicy, errOverride)
	}
	o.Level = policy.OverageLevel
	overrideAcme(t, tx, "0 month FOR 1h")
	p := tx.Policy(proName)
	if got := tx.Holding(p, acmeKey).Limit.A; got != 0 || p.Level() != policy.OverageLevel {
		t.Errorf("the key has the limit %d, and its policy the level %d", got, p.Level())
	}
}
