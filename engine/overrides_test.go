package engine

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// withOverrides makes a policy and blocks so many of its keys.
func withOverrides(t testing.TB, n int, o Options) (*Keyspace, func(i int) []byte) {
	t.Helper()
	key := func(i int) []byte { return fmt.Appendf(nil, "api:user:%09d", i) }
	ks := newKeyspace(t, o)
	tx := ks.Begin(t0)
	defer tx.End()
	if err := tx.SetPolicy(policy.Policy{Name: "api", Kind: limit.KindBucket, Limit: limit.Params{A: 1 << 30, B: 1 << 30, C: 3600 * second}, Scale: 100}); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if err := tx.SetOverride(tx.Policy([]byte("api")), key(i), Override{Rule: policy.Block, Until: Forever}); err != nil {
			t.Fatal(err)
		}
	}
	return ks, key
}

// TestManyOverridesCostTheirChangesOnly fails when a change of one override writes others to the file, or
// when they are still there once their policy is gone.
func TestManyOverridesCostTheirChangesOnly(t *testing.T) {
	const n = 100_000
	ks, key := withOverrides(t, n, Options{Track: true})
	all, _ := ks.Cut().Append(nil, math.MaxInt)
	file := restore(t, t0, [][]byte{all})

	tx := ks.Begin(t0)
	if !tx.DeleteOverride(tx.Policy([]byte("api")), key(5)) || tx.DeleteOverride(tx.Policy([]byte("api")), key(5)) {
		t.Error("an override is not deleted once")
	}
	tx.End()
	change, _ := ks.Cut().Append(nil, math.MaxInt)
	if len(change) > 100 {
		t.Errorf("%d bytes are written for one override of %d", len(change), n)
	}
	if err := file.Load(change); err != nil {
		t.Fatal(err)
	}
	for name, ks := range map[string]*Keyspace{"first": ks, "restored": file} {
		tx := ks.Begin(t0)
		p := tx.Policy([]byte("api"))
		for i, want := range map[int]Reason{4: ReasonBlocked, 5: ReasonOK, n - 1: ReasonBlocked, n: ReasonOK} {
			if d, err := tx.Limit(p, key(i), 1, limit.Consume, nil); err != nil || d.Reason != want {
				t.Errorf("%s, key %d: %s, %v, want %s", name, i, d.Reason, err, want)
			}
		}
		if got := len(tx.Overrides([]byte("api:"))); got != n-1 {
			t.Errorf("%s: %d overrides are listed, want %d", name, got, n-1)
		}
		if c := ks.PolicyStats()[0]; c.Allowed != 2 || c.Banned != 2 {
			t.Errorf("%s: %+v", name, c)
		}
		tx.DeletePolicy([]byte("api"))
		tx.End()
		if s := ks.Stats(t0); s.Overrides != 0 || s.Keys[0] != 2 {
			t.Errorf("%s: without the policy there are %d overrides and %d keys", name, s.Overrides, s.Keys[0])
		}
	}
}

// TestASearchOfOverridesAllocatesItsMatchesOnly keeps a search short, since in a cluster decisions wait for it.
func TestASearchOfOverridesAllocatesItsMatchesOnly(t *testing.T) {
	const n = 3000
	ks, key := withOverrides(t, n, Options{})
	tx := ks.Begin(t0)
	defer tx.End()
	var got [][]byte
	allocs := testing.AllocsPerRun(1, func() {
		got = tx.OverridesFunc(func(key []byte) bool { return bytes.HasSuffix(key, []byte("999")) })
	})
	if want := [][]byte{key(999), key(1999), key(2999)}; !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("found %q, want %q", got, want)
	}
	if allocs > n/10 {
		t.Errorf("%v allocations to find 3 overrides of %d", allocs, n)
	}
}
