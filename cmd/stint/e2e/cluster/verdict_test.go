//go:build unix

package cluster

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// verdictOf sends a CHECK, and returns its status and the reason of each limit, or its error.
func verdictOf(n *harness.Node, line string) string {
	reply, err := n.Do(strings.Fields(line)...)
	if err != nil {
		return err.Error()
	}
	fields := reply.([]any)
	words := []string{map[int64]string{200: "allowed", 429: "denied", 503: "unavailable"}[fields[0].(int64)]}
	for _, row := range fields[4].([]any) {
		words = append(words, row.([]any)[6].(string))
	}
	return strings.Join(words, " ")
}

func wantVerdict(t *testing.T, n *harness.Node, line, want string) {
	t.Helper()
	if got := verdictOf(n, line); got != want {
		t.Errorf("%.100s on %s: %s, want %s", line, n.Name, got, want)
	}
}
