package session

import (
	"strings"
	"testing"
)

func TestTransactionsShareABoundThatSparesSmallOnes(t *testing.T) {
	const others = maxTotalTxBytes - 150_000
	totalTxBytes.Add(others)
	defer totalTxBytes.Add(-others)
	a := newNode(t)
	b := New(a.server, Info{ID: 2})
	large := "SET k " + strings.Repeat("x", 100_000)
	want := func(line, want string) {
		t.Helper()
		if got, _ := send(b, "MULTI", line, "EXEC"); !strings.Contains(got, want) {
			t.Errorf("%.10s: %q, want %q", line, got, want)
		}
	}
	send(a, "MULTI", large)
	want(large, errTotalTxMemory+"\r\n-EXECABORT")
	totalTxBytes.Add(others)
	want("INCR n", "*1\r\n:1")
	totalTxBytes.Add(-others)
	a.Closed()
	want(large, "*1\r\n+OK")
	if left := totalTxBytes.Load() - others; left != 0 {
		t.Errorf("%d bytes are still counted", left)
	}
}
