//go:build !race

package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// These tests are long and use one goroutine, so the race detector could only slow them down.

// TestVectors fails when a reply differs from the oracle's in any digit,
// whether full buckets are swept or not.
func TestVectors(t *testing.T) {
	var vectors []vector
	readVectors(t, func(v vector) { vectors = append(vectors, v) })
	for name, sweep := range map[string]bool{"never swept": false, "always swept": true} {
		t.Run(name, func(t *testing.T) {
			for _, v := range vectors {
				ks := newKeyspace(t, Options{Shards: 4})
				for i := range v.Steps {
					v.step(t, ks, i)
					for sweep && ks.Sweep(4) {
					}
				}
			}
		})
	}
}

func TestEveryKeyspaceDecidesByDefinition(t *testing.T) { decideByDefinition(t, checkSome) }

// TestAChangeOfALargeLogCostsItsChange fails when a log is written as a whole.
func TestAChangeOfALargeLogCostsItsChange(t *testing.T) { growReplicatedLog(t, 5000) }

func growReplicatedLog(t *testing.T, entries int64) {
	r := newReplicated(t)
	l := limit.WindowLimit{Limit: 1_000_000, Period: 1e12}
	now := int64(2e12)
	for i := range entries {
		tx := r.o.Begin(now + i)
		if _, err := tx.Window(limit.KindLog, []byte("k"), l, 2, limit.Consume); err != nil {
			t.Fatal(err)
		}
		if n := len(r.commit(t, now+i)); n > 40 {
			t.Fatalf("entry %d has %d bytes", i, n)
		}
	}
	if a, b := hashOfState(t, r.leader), hashOfState(t, r.replica); a != b {
		t.Errorf("hashes %x and %x", a, b)
	}
}
