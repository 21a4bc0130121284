package engine

import (
	"bytes"
	"fmt"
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
