//go:build compat && unix

package compat

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// hasUndo selects the releases that remember the undo of a calendar edit, and the end of an override with a longer period.
func hasUndo(b *build) bool { return b.level >= policy.UndoLevel }

// keptUndo is a stateCase with two keys that were last checked under a period of a year: one during an edit that has
// been undone, and one under an override that ends tomorrow.
var keptUndo = keptExactly("POLICY SET restored calendar-window 100 month HISTORY 2; LIMIT restored idle 99; "+
	"POLICY SET restored calendar-window 100 year HISTORY 2; LIMIT restored idle; POLICY SET restored calendar-window 100 month HISTORY 2; "+
	"POLICY SET trial calendar-window 100 month; LIMIT trial idle 99; OVERRIDE SET trial idle 500 year FOR 1d; LIMIT trial idle", replies{
	"LIMIT restored idle PEEK": "[0 100 0 1339200000 1339200000 quota]",
	"LIMIT trial idle PEEK":    "[1 500 400 0 17236800000 ok]",
})

// TestUndoOfRelease has a release leave the state of keptUndo, and crash. The current build must renew both keys in the
// next month.
func TestUndoOfRelease(t *testing.T) {
	eachRelease(t, hasUndo, func(t *testing.T, old *build) {
		n := newNode(t, "single").start(old)
		keptUndo(n)
		n.kill()
		n.clock = inJuly
		n.start(current)
		n.expect("LIMIT restored idle 3", "[1 100 97 ")
		n.expect("USAGE restored idle", juneRow+"100 100 0 ")
		n.expect("LIMIT trial idle 3", "[1 100 97 ")
		n.stop()
	})
}
