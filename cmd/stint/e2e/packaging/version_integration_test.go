//go:build integration && unix

package packaging

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// The linker has told this binary no version.
func TestTheBinaryHasTheVersionOfTheSource(t *testing.T) {
	if out, err := exec.Command(harness.Binary(t), "version").Output(); err != nil || !strings.HasPrefix(string(out), "stint "+release+" (") {
		t.Errorf("stint version says %q (%v), want %s", out, err, release)
	}
}
