package command

import (
	"strings"
	"testing"
)

func TestAShadowDelaysNobody(t *testing.T) {
	r := newRoom(t)
	r.pipe(t, "POLICY SET trial leaky-bucket 5 1/m SHADOW", "POLICY SET queue leaky-bucket 5 1/m")
	for _, line := range []string{"LIMIT trial a", "LIMIT queue b SHADOW", "LIMITALL trial c 1"} {
		// Remaining, wait and reset of the second request.
		if got := r.pipe(t, line, line)[1]; !strings.Contains(strings.ReplaceAll(got, ":", ""), "3 0 120000") {
			t.Errorf("%s: %s, want no wait", line, got)
		}
	}
}
