//go:build integration

package session

import (
	"strings"
	"testing"
)

// TestWatchedKeysAreBounded watches keys until there are too many, and then none.
func TestWatchedKeysAreBounded(t *testing.T) {
	s := newNode(t)
	defer s.Closed()
	line := "WATCH" + strings.Repeat(" "+strings.Repeat("k", 4000), 1000)
	for i := range 16 {
		if got, _ := send(s, line); got != "+OK\r\n" {
			t.Fatalf("after %d times: %q", i, got)
		}
	}
	for _, c := range []struct{ line, want string }{{line, "-" + errTxTooLarge + "\r\n"}, {"UNWATCH", "+OK\r\n"}, {line, "+OK\r\n"}} {
		if got, _ := send(s, c.line); got != c.want {
			t.Errorf("%.10s: %q", c.line, got)
		}
	}
}
