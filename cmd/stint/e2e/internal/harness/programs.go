package harness

import (
	"os/exec"
	"testing"
)

// NeedProgram skips the test unless the program is on PATH. CI fails on such a skip, so .ci/run and
// .github/actions/setup must install the program.
func NeedProgram(t testing.TB, name string) {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		t.Skipf("needs %s on PATH", name)
	}
}
