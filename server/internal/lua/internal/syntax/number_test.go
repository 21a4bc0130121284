package syntax

import (
	"math"
	"testing"
)

func TestNaNHasASign(t *testing.T) {
	for text, negative := range map[string]bool{"nan": false, "+NaN": false, "-nan": true, " -NAN ": true} {
		if f, ok := ParseNumber([]byte(text)); !ok || !math.IsNaN(f) || math.Signbit(f) != negative {
			t.Errorf("%q is %v (negative: %v), %v", text, f, math.Signbit(f), ok)
		}
	}
}
