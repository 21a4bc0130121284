//go:build unix

// Package packaging tests the files in cmd/stint/package, which packages and
// containers are made of. It gives them to the real binary, so that they cannot
// come to differ from what the server knows.
package packaging

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// root is the repository, seen from this package's tests.
const root = "../../../.."

// read returns a file of the repository.
func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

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
