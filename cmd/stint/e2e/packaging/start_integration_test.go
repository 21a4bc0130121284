//go:build integration && unix && !race

package packaging

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// starts runs the server until it listens and then stops it. It returns the log,
// and false if the server has ended by itself.
func starts(t *testing.T, args ...string) (log string, ok bool) {
	t.Helper()
	p := harness.Launch(t, harness.Command{Args: args})
	testnet.Eventually(t, "the server listens or ends", func() bool { return !p.Running() || strings.Contains(p.Log(), "listening") })
	if ok = p.Running(); ok {
		p.Stop()
	}
	return p.Log(), ok
}
