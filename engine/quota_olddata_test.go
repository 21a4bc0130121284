package engine

import (
	"encoding/hex"
	"testing"
)

// beginOnLevel12 applies a write set of format level 12, which had no overage, and begins a transaction at its time.
func beginOnLevel12(t *testing.T, writeSet string) *Tx {
	t.Helper()
	ks := newKeyspace(t, Options{})
	decoded, err := hex.DecodeString(writeSet)
	if err == nil {
		err = ks.Apply(t0, decoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ks.NewOverlay().Begin(t0)
}

// Under tiers and a whole limit, version 0.5 has left a grant out of the counter until its next check.
func TestACounterWithoutItsGrantsHasNoOverage(t *testing.T) {
	// The policy is 10 a month with a tier. The key has an override of 1000, has used 900, and was granted 5000.
	tx := beginOnLevel12(t, ""+
		"033505060900004400640a00808088ba90adcd040000008080f889effd89af1a000000000000000000000000070362696764"+
		"000070726f76100870726f3a61636d6500000008012101ffffffffffffffff7f0101018080f889effd89af1ae80700808088"+
		"ba90adcd0415000870726f3a61636d651009e80780c2a6890780bda301840756410870726f3a61636d65000e01398080f889"+
		"effd89af1a8080a8988b8ec1ac1a8080ecdce48da2b11a8827018080f889effd89af1a056f726465720088278080f8d891d0"+
		"feb31a")
	tx.Delete(acmeKey)
	if units := GrantsOf(tx, tx.Policy(proName)).Units(acmeKey); units != 5000 {
		t.Errorf("a reset leaves %d", units)
	}
}

func TestAPeriodOfLevel12GetsItsOverage(t *testing.T) {
	// The policy is 10 a month with HISTORY. The key has used 40 under a tier of 100, was granted 5, and has left the tier.
	tx := beginOnLevel12(t, ""+
		"034305060900004400640a00808088ba90adcd040000008180f889effd89af1a000000000000018080f889effd89af1aa983"+
		"d709c483d7090000070362696764000070726f050870726f3a61636d6510090f80c2a6890780bda3012876310870726f3a61"+
		"636d650000000c02318080ecfaa9b28bbb1a8080f889effd89af1a8080bcffa5abf6ae1a0180c2a6890780ffc98a078d84d7"+
		"09ab84d709642800318080ecfaa9b28bbb1a8080f889effd89af1a8080bcffa5abf6ae1a0180c2a6890780ffc98a078d84d7"+
		"09ab84d70969280056410870726f3a61636d65000e01378180f889effd89af1a8080a8988b8ec1ac1a8080ecdce48da2b11a"+
		"05018080f889effd89af1a056f7264657200058080f8d891d0feb31a")
	var u Usage
	tx.Usage(tx.Policy(proName), acmeKey, &u)
	if u.Current.Overage != 30 || u.Remaining != -25 || u.Current.Settled != unknownSettled {
		t.Errorf("%+v, want the usage above the last allowance as overage", u)
	}
}
