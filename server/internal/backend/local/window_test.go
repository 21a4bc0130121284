package local_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestADefaultWindowLimitsInFullMemory has more logs grow than memory can hold.
func TestADefaultWindowLimitsInFullMemory(t *testing.T) {
	const keys, limit = 1000, 120
	ks, s := newStore(t)
	now := int64(1_800_000_000e9)
	for round := range limit + 1 {
		now += 1e6
		s.FreezeClock(now)
		want := "*5\r\n:1\r\n"
		if round == limit {
			want = "*5\r\n:0\r\n"
		}
		for key := range keys {
			reply := run(t, s, request(t, "WINDOW", fmt.Sprint("k", key), fmt.Sprint(limit), "1h"))
			if !strings.HasPrefix(reply, want) {
				t.Fatalf("request %d of key %d: %q", round, key, reply)
			}
		}
		if round == 0 {
			ks.SetMaxMemory(ks.UsedMemory())
		}
	}
	kinds := map[string]int{}
	for key := range keys {
		kinds[run(t, s, request(t, "TYPE", fmt.Sprint("k", key)))]++
	}
	if kinds["+log\r\n"] == 0 || kinds["+sliding\r\n"] == 0 {
		t.Errorf("want some logs, and some keys that had no memory for one: %v", kinds)
	}
}
