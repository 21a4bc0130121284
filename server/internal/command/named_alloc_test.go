//go:build !race

package command

import (
	"bytes"
	"testing"

	"github.com/stint-dev/stint/engine/store"
)

// TestDecisionsUnderPoliciesAllocateNothing counts allocations of a batch of one and of a
// pipeline, with the limit named and written out.
func TestDecisionsUnderPoliciesAllocateNothing(t *testing.T) {
	r := newRoom(t)
	for _, line := range []string{"POLICY SET api token-bucket 1000000000 1", "POLICY SET queue leaky-bucket 1000000000 1", "POLICY SET hourly fixed-window 1000000000 1h"} {
		r.pipe(t, line)
	}
	for _, line := range []string{
		"LIMIT api k", "LIMIT api k 3", "LIMIT api k 0", "LIMIT api k 3 FORCE", "LIMIT api k PEEK", "LIMIT queue k", "LIMIT hourly k", "LIMIT token-bucket:1000000000:1 k",
		"BORROW api lent id 5 TTL 1s", "LIMIT api lent",
		"LIMITALL api k 1 hourly k 1 token-bucket:1000000000:1 k 1",
		"ENFORCE open together api k 1    ", "ENFORCE open@17 together api k 1    ",
	} {
		one, wrong := r.request(bytes.Split([]byte(line), []byte(" ")))
		if wrong != "" {
			t.Fatal(wrong)
		}
		for _, batch := range [][]store.Request{{one}, {one, one, one, one, one, one, one, one, one, one}} {
			tx := r.ks.Begin(r.now)
			out := make([]byte, 0, 4096)
			if n := testing.AllocsPerRun(1000, func() {
				out, _ = r.exec.Execute(tx, batch, out[:0])
				tx.End()
			}); n != 0 {
				t.Errorf("%s, %d at a time: %v allocations, want 0", line, len(batch), n)
			}
			if out[0] != '*' {
				t.Errorf("%s: %q", line, out)
			}
		}
	}
}
