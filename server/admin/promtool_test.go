//go:build integration

package admin

import (
	"os/exec"
	"testing"
)

func TestAlertsFireAndResolve(t *testing.T) {
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "testdata/alerts_test.yaml").CombinedOutput(); err != nil {
		t.Fatalf("promtool, which is in Debian's package prometheus: %v\n%s", err, out)
	}
}
