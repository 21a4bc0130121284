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

// pauseAtTestStep pauses a slot move if a test has created the file $STINT_TEST_STEPS/NODE/STEP. It renames the
// file to STEP.reached, which notifies the test and ensures that only one caller pauses. It returns when the test
// removes the renamed file.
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
