//go:build integration && !race

package packaging

import (
	"fmt"
	"strings"
	"testing"
)

func TestComposeStartsACluster(t *testing.T) {
	all := composed(t, "cmd/stint/package/compose.cluster.yaml")
	run(t, all...)
	shareOneLimit(t, all)
}

// shareOneLimit asks each of three nodes whether one more request may pass.
func shareOneLimit(t *testing.T, nodes []*container) {
	t.Helper()
	if len(nodes) != 3 {
		t.Fatalf("there are %d nodes, want 3", len(nodes))
	}
	for i, c := range nodes {
		if out := c.call(t, "LIMIT", "token-bucket:20:1/h", "alice"); !strings.Contains(out, fmt.Sprint("remaining  ", 19-i)) {
			t.Errorf("request %d, at %s, is answered by\n%s", i+1, c.host, out)
		}
	}
}
