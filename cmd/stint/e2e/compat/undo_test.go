//go:build compat && unix

package compat

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

const (
	undoneEdit     = "POLICY SET plan calendar-window 9 year; LIMIT plan k; POLICY SET plan calendar-window 9 month"
	longerOverride = "OVERRIDE SET plan k 50 year FOR 1d; LIMIT plan k"
)

// beforeUndo selects the releases that save counts, and remember no undo.
func beforeUndo(old *build) bool { return old.level == policy.SavedCountLevel }

func TestUndoRollback(t *testing.T) {
	eachRelease(t, beforeUndo, func(t *testing.T, old *build) {
		for name, commands := range map[string]string{"edit": undoneEdit, "override": longerOverride} {
			parallel(t, name, func(t *testing.T) {
				n := newNode(t, "single").start(current)
				n.do("POLICY SET plan calendar-window 9 month; " + commands)
				n.refusesRollback(old, policy.UndoLevel)
			})
		}
	})
}
