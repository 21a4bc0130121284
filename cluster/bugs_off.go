//go:build !stintbugs

package cluster

import "github.com/stint-dev/stint/engine"

// formatLevel is the newest level of entries and snapshots that this program reads and writes.
func formatLevel() int { return engine.FormatLevel }

// pauseAtTestStep marks a step of a slot move, at which tests can stop a program built with the tag stintbugs.
func (g *Group) pauseAtTestStep(step string) {}
