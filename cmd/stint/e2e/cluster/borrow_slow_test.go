//go:build unix && slow

package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// TestPausedBorrowersNeverExceedTheLimit needs processes: SIGSTOP also stops the timers with which a client ends its loans.
func TestPausedBorrowersNeverExceedTheLimit(t *testing.T) {
	t.Parallel()
	b := directProcesses(t)
	b.startSingle(embedded.DurabilityInterval)
	f := b.startFleet(runAsProcess)
	pause := lendingRound{"borrowers are paused until their loans have expired and refilled", func() {
		// Only the plain client empties the bucket, because the large loans of a surge would hide stale tokens.
		awake := f.r.IntN(len(f.borrowing))
		paused := slices.Delete(slices.Clone(f.borrowing), awake, awake+1)
		for _, b := range paused {
			b.process.Signal(syscall.SIGSTOP)
		}
		f.awaitFull(1)
		f.drain(f.plain)
		for _, b := range paused {
			b.process.Signal(syscall.SIGCONT)
		}
	}}
	f.lendThrough(pause, pause)
}

// borrowerEnv has a borrowerRole in JSON, and makes the test binary a borrower process.
const borrowerEnv = "STINT_TEST_BORROWER"

func init() {
	if role := os.Getenv(borrowerEnv); role != "" {
		runBorrower(role)
	}
}

// runBorrower sends requests until stdin ends, where each line is a new demand. Each decision is one write to stdout,
// so a kill loses only those under way, and a use that is missing cannot cause a false alarm.
func runBorrower(text string) {
	var role borrowerRole
	exitOn(json.Unmarshal([]byte(text), &role))
	limits, err := client.New(role.options())
	exitOn(err)
	var current atomic.Pointer[demand]
	current.Store(&calm)
	go role.run(context.Background(), limits, &current, func(d decided, err error) {
		exitOn(err)
		_, err = fmt.Println(d.before, d.after, d.cost, d.allowed, d.local)
		exitOn(err)
	})
	for in := bufio.NewReader(os.Stdin); ; {
		var d demand
		if _, err := fmt.Fscanln(in, &d.every, &d.most); err != nil {
			os.Exit(0)
		}
		current.Store(&d)
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runAsProcess(bed *testbed, b *borrower) {
	t := bed.T
	role, err1 := json.Marshal(b.role)
	self, err2 := os.Executable()
	stdin, demands, err3 := os.Pipe()
	decisions, stdout, err4 := os.Pipe()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	p := harness.Launch(t, harness.Command{Program: self, Env: []string{borrowerEnv + "=" + string(role)}, Stdin: stdin, Stdout: stdout})
	_, _ = stdin.Close(), stdout.Close()
	var reading sync.WaitGroup
	reading.Go(func() {
		for in := bufio.NewReader(decisions); ; {
			var d decided
			if _, err := fmt.Fscanln(in, &d.before, &d.after, &d.cost, &d.allowed, &d.local); err != nil {
				return
			}
			b.record(d)
		}
	})
	b.process = p
	b.set = func(d demand) {
		if _, err := fmt.Fprintln(demands, int64(d.every), d.most); err != nil {
			t.Fatal(err)
		}
	}
	b.kill = sync.OnceFunc(func() {
		p.Kill()
		reading.Wait()
		_, _ = demands.Close(), decisions.Close()
		if p.Crashed() {
			t.Errorf("a borrower has ended by itself:\n%s", p.Log())
		}
	})
	t.Cleanup(b.kill)
}
