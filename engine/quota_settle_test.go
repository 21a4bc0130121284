package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestALowerCostAfterAnUpgradeReturnsNoSpentCredits(t *testing.T) {
	for what, c := range map[string]struct {
		inFlight func(*Tx)
		settleAt int64
	}{
		"at once":                {func(*Tx) {}, 0},
		"after the month":        {func(*Tx) {}, dayNs - second},
		"after a downgrade":      {func(tx *Tx) { spend(t, tx, "free", 1_000_000, limit.Consume) }, 0},
		"after a reset":          {func(tx *Tx) { tx.Delete(acmeKey) }, 0},
		"under a day's override": {func(tx *Tx) { overrideAcme(t, tx, "10 day FOR 1h"); spend(t, tx, "", 1, limit.Consume) }, 0},
	} {
		for _, day := range []int{10, 31} {
			ks := newKeyspace(t, Options{})
			at(ks, dayIn2030(1, day), func(tx *Tx) {
				define(t, tx, rightPlan+" HISTORY 3 TIER free TIER pro 100000")
				mustKeep(t, tx, "order", 10_000)
				spend(t, tx, "free", 6000, limit.Consume)
				pro, _ := tx.Policy(proName).InTier([]byte("pro"))
				r := Request{Policy: pro, Key: acmeKey, Cost: 4000, ID: []byte("job"), TTL: MaxReceiptTTL}
				if err := tx.Decide(&r, limit.Consume); err != nil || r.Refused() {
					t.Fatalf("%+v, %v", r.Decision, err)
				}
				c.inFlight(tx)
			})
			at(ks, dayIn2030(1, day)+c.settleAt, func(tx *Tx) { settleForAcme(t, tx, 100) })
			at(ks, dayIn2030(2, 2), func(tx *Tx) {
				var u Usage
				tx.Usage(tx.Policy(proName), acmeKey, &u)
				if u.Kept != 5000 || u.Past[0].Used != 6100 || u.Past[0].Overage != 5000 {
					t.Errorf("%s, day %d: %+v, want 5000 kept, 6100 used and 5000 overage", what, day, u)
				}
			})
		}
	}
}

func TestALowerCostFromBeforeAnUpgradeReturnsItsCredits(t *testing.T) {
	ks := newKeyspace(t, Options{})
	at(ks, dayIn2030(1, 10), func(tx *Tx) {
		define(t, tx, rightPlan+" TIER pro 100000")
		mustKeep(t, tx, "order", 10_000)
		reserveForAcme(t, tx, 6000)
		spend(t, tx, "pro", 4000, limit.Consume)
		settleForAcme(t, tx, 1100)
	})
	if left := keptOfAcme(ks, dayIn2030(2, 1)); left != 9900 {
		t.Errorf("%d are kept, want 9900", left)
	}
}

// Under another algorithm, the first settlement stores an account without a running period. Ending that period again would
// forget the credits that January has spent.
func TestLateSettlementsReturnCreditsUnderAnotherAlgorithm(t *testing.T) {
	ks := newKeyspace(t, Options{})
	jobs := []string{"first", "second"}
	at(ks, dayIn2030(1, 31), func(tx *Tx) {
		define(t, tx, rightPlan)
		mustKeep(t, tx, "order", 10_000)
		for _, id := range jobs {
			r := Request{Policy: tx.Policy(proName), Key: acmeKey, Cost: 3000, ID: []byte(id), TTL: MaxReceiptTTL}
			if err := tx.Decide(&r, limit.Consume); err != nil || r.Refused() {
				t.Fatalf("%+v, %v", r.Decision, err)
			}
		}
		define(t, tx, "fixed-window 1000 1h")
	})
	at(ks, dayIn2030(1, 31)+dayNs-second, func(tx *Tx) {
		for _, id := range jobs {
			if known, err := tx.Settle(acmeKey, []byte(id), 1000); !known || err != nil {
				t.Fatalf("%s: known %v, error %v", id, known, err)
			}
		}
		define(t, tx, rightPlan)
	})
	if left := keptOfAcme(ks, dayIn2030(2, 2)); left != 9000 {
		t.Errorf("%d are kept, want 9000: the jobs have cost 1000 beyond the allowance", left)
	}
}
