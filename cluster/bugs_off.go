//go:build !stintbugs

package cluster

import "github.com/stint-dev/stint/engine"

// formatLevel returns the newest format level of log entries and snapshots that this binary supports.
func formatLevel() int { return engine.FormatLevel }

// pauseAtTestStep is a no-op in this build. With the tag stintbugs, it lets tests pause a slot move at the named
// step.
func (g *Group) pauseAtTestStep(step string) {}
