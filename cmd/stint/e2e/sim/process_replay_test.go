//go:build unix && replay

package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// replay is a run that repeats exactly. It has a process of its own, because pools and caches would carry one run
// into the next.
type replay struct {
	Test  string
	Seed  uint64
	Order uint64 // gives the seed's plan another order of goroutines
	Bug   string // a seeded bug, or ""
	Trace string // the path of a file for the network trace, or ""
}

// outcome is what a replay has done.
type outcome struct {
	Digest string // of the network trace
	Seen   coverage
	Broken map[invariant]int

	err error // with the output of the process, if it has failed
}

const (
	outcomeFile = "outcome.json"

	// writesPerCollection bounds the memory of a replay, whose runtime collects garbage only when it is asked to.
	writesPerCollection = 8000

	// replayTimeout ends a process in which a goroutine never waits. Nothing preempts that, so its own timers are of no use.
	replayTimeout = 5 * time.Minute
)

var runKinds = map[string]runKind{systemRuns.test: systemRuns, invoiceRuns.test: invoiceRuns, electionRuns.test: electionRuns}

// String returns the command that runs the replay.
func (r replay) String() string {
	command := runKinds[r.Test].replayCommand(r.Seed)
	if r.Order != 0 {
		command += fmt.Sprint(" ORDER=", r.Order)
	}
	if r.Bug != "" {
		command += " BUG=" + r.Bug
	}
	return command
}

// runtimeSeed is the source of all chance that the plan leaves.
func (r replay) runtimeSeed() uint64 { return r.Order<<32 | r.Seed }

// runProcess starts TestReplayProcess, with no flag or variable of the caller's. If it fails, it leaves the nodes' logs
// below logDir.
func (r replay) runProcess(t *testing.T, logDir string) outcome {
	t.Helper()
	program, errProgram := os.Executable()
	request, errRequest := json.Marshal(r)
	if err := errors.Join(errProgram, errRequest); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), replayTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "-test.run", "^TestReplayProcess$")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the goroutines
	cmd.Dir = testnet.TempDir(t)
	cmd.Env = []string{
		"GOMAXPROCS=1",
		"TZ=UTC",
		"TMPDIR=" + logDir,
		"STINT_TEST_DIR=.",
		"STINT_TEST_BUG=" + r.Bug,
		"STINT_REPLAY=" + string(request),
		fmt.Sprint("STINT_REPLAY_SEED=", r.runtimeSeed()),
	}
	output, errRun := cmd.CombinedOutput()

	var result outcome
	text, errOutcome := os.ReadFile(filepath.Join(cmd.Dir, outcomeFile))
	if errOutcome == nil {
		errOutcome = json.Unmarshal(text, &result)
	}
	if err := errors.Join(errRun, errOutcome); err != nil {
		result.err = fmt.Errorf("%w\n%s", err, output)
	}
	return result
}

// TestReplayProcess is the other side of runProcess.
func TestReplayProcess(t *testing.T) {
	var r replay
	if err := json.Unmarshal([]byte(os.Getenv("STINT_REPLAY")), &r); err != nil {
		t.Fatalf("only make sim can start this test: %v", err)
	}
	cryptotest.SetGlobalRandom(t, r.runtimeSeed())
	k := runKinds[r.Test]
	p := k.newPlan(r.Seed)
	trace := newTrace(t, r.Trace)
	result := outcome{Seen: coverage{}}
	defer func() {
		result.Digest = trace.digest()
		text, err := json.Marshal(result)
		if err == nil {
			err = os.WriteFile(outcomeFile, text, 0o600)
		}
		if err != nil {
			t.Error(err)
		}
	}()
	harness.Simulate(t, func(_ *testing.T, c *harness.Cluster) {
		c.Network().Tap(func(from, to string, data []byte) {
			trace.add(from, to, data)
			if trace.writes%writesPerCollection == 0 {
				runtime.GC()
			}
		})
		defer c.Network().Tap(nil) // to keep its logs, a failed run draws names until one is free
		result.Broken = k.runPlan(c, p, result.Seen)
	})
}
