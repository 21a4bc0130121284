package command

import (
	"bytes"
	"testing"
	"time"
)

func TestOnlyRequestsWithIDsAreIdempotent(t *testing.T) {
	const usual = 30 * time.Second
	table := NewTable(StoreCommands()...)
	for line, want := range map[string]time.Duration{
		"LIMIT p k 5 id a":                      usual,
		"LIMIT p k TTL 1m FROM ::1 ID TTL":      time.Minute,
		"THROTTLE k 1 1/s ATMOST ID a TTL 2s":   2 * time.Second,
		"LEAK k 1 1/s MAXWAIT 1s ID a":          usual,
		"WINDOW k 1 1s LOG ID a":                usual,
		"ACQUIRE k 1 1s ID a":                   usual,
		"LIMITALL p k 1 ID a TTL k 1 ID b":      usual,
		"LIMITALL p k 1 ID a q k 1 ID a TTL 1h": time.Hour,
		"SETTLE k a 1":                          usual,
		"SETTLE k a 1 report":                   0,
		"GRANT p k 5 ID a":                      24 * time.Hour,
		"LIMIT p ID 5":                          0,
		"LIMIT p k ID":                          0,
		"LIMIT p k TTL 1m":                      0,
		"LEAK ID 1 1/s MAXWAIT 1s":              0,
		"LIMITALL p k 1 q k 1 ID a":             0,
		"LIMITALL p k 1 ID a q k 1 TTL 1m":      0,
		"LIMITALL p k 1 ID a q":                 0,
		"LIMITALL p ID 1":                       0,
		"REFUND k 1 ID a":                       0,
		"DEL a b c ID a":                        0,
	} {
		args := bytes.Fields([]byte(line))
		if got := IdempotentFor(table.Called(args), args); got != want {
			t.Errorf("%s: %v, want %v", line, got, want)
		}
	}
}
