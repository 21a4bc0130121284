//go:build integration && unix

package e2e

import (
	"strings"
	"testing"
)

func TestOperatorsAreToldOfLoans(t *testing.T) {
	t.Parallel()
	n := newNight(t, "2030-01-01 22:00:00")
	n.Do("POLICY", "SET", "api", "1000", "100/s", "BORROW", "250ms")
	n.Do("BORROW", "api", "k", "gw-1", "1000", "TTL", "1m")
	if text := n.says(1, "api:k is denied", "why", "api:k"); !strings.Contains(text, "on loan to one borrower") || !strings.Contains(text, "  gw-1  1000 until 22:01:00") {
		t.Error(text)
	}
	for _, args := range [][]string{{"override", "api:k", "x2"}, {"block", "api:k"}, {"unblock", "api:k", "--reset"}} {
		if text := n.says(0, "api:k", args...); strings.Count(text, "Warning: Borrowers learn of a change within one horizon (250 ms)") != 1 {
			t.Errorf("%v: %s", args, text)
		}
	}
	if text := n.says(0, "api:k", "block", "api:k"); strings.Contains(text, "Borrowers") {
		t.Errorf("without loans: %s", text)
	}
}
