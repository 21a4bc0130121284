//go:build stintbugs

package cluster

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine"
)

// formatLevel is the newest format level that this program reads and writes. The environment can change it,
// to imitate a later release.
func formatLevel() int {
	if n, err := strconv.Atoi(os.Getenv("STINT_TEST_LEVEL")); err == nil {
		return n
	}
	return engine.FormatLevel
}

// pauseAtTestStep stops the caller at a step of a slot move if a test has created a file with the step's name in the directory
// $STINT_TEST_STEPS/NODE. It renames the file to STEP.reached, which tells the test and stops only one caller, and goes on
// when the test has removed that.
func (g *Group) pauseAtTestStep(step string) {
	dir := os.Getenv("STINT_TEST_STEPS")
	if dir == "" {
		return
	}
	dir = filepath.Join(dir, g.cfg.NodeID) // simulated nodes share the environment
	reached := filepath.Join(dir, step+".reached")
	if os.Rename(filepath.Join(dir, step), reached) != nil {
		return
	}
	for {
		if _, err := os.Stat(reached); err != nil {
			return
		}
		select {
		case <-g.ctx.Done():
			return
		case <-time.After(5 * time.Millisecond):
		}
	}
}
