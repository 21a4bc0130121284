// Package disktest has the helpers that the tests of persist and its internal packages share. Only tests import it.
//
//   - main.go, tempdir_linux.go: the setup of a test binary
//   - files.go: making and examining files
//   - raft.go: log entries and snapshots with reproducible content
//   - child.go: child processes, for faults that may crash one
package disktest

import (
	"cmp"
	"flag"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/stint-dev/stint/persist/internal/durable"
)

// Main runs a package's tests and fails if they leak a goroutine. It turns syncs off, because no test cuts the power and
// syncs would take most of the time. Tests of the order of syncs record the calls.
func Main(m *testing.M) {
	// Each sequence of a property writes files, so there are fewer than rapid's 100.
	if flag.Lookup("rapid.checks") != nil {
		if err := flag.Set("rapid.checks", cmp.Or(os.Getenv("RAPID_CHECKS"), "10")); err != nil {
			panic(err)
		}
	}
	durable.Default = durable.Unsynced
	goleak.VerifyTestMain(m)
}
