//go:build compat && unix

package compat

import (
	"fmt"
	"testing"
)

// TestPatchesOfRelease wants the patches of a release and of the current build to add up in one state file.
func TestPatchesOfRelease(t *testing.T) {
	eachRelease(t, from(patchesLevel), func(t *testing.T, old *build) {
		n := newNode(t, "single", noRules...).start(old)
		n.do("PING" + repeat(100, "; ACQUIRE k 1000 1h"))
		builds := []*build{old, current}
		if old.rollsBack("single") {
			builds = append(builds, old)
		}
		for i, b := range builds {
			n.stop()
			n.start(b).expect("ACQUIRE k 1000 1h", fmt.Sprintf("[1 1000 %d ", 899-i))
		}
	})
}
