//go:build integration && !race

package values_test

import "testing"

// A transaction copies nothing that grows with the value, not even the pages that it changes.
func TestTransactionsDoNotCopyLargeValues(t *testing.T) {
	for _, w := range workloads {
		s := newSized(t, w, 30_000, false)
		for _, s.raft = range []bool{false, true} {
			for _, mode := range []string{"plain", "multi", "watch"} {
				if n := s.allocated(mode); n > 1<<10 {
					t.Errorf("%s, %s, raft %v: a step allocates %d bytes", w.name, mode, s.raft, n)
				}
			}
		}
	}
}
