package gateway

import (
	"math/big"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestWhatIsACost(t *testing.T) {
	for text, want := range map[string]bool{
		"900": true, "+900.0": true, ".5": true, "9.": true, "9e+02": true, "1.0E7": true, "1e-3": true,
		"": false, ".": false, "-7": false, "1,000": false, "9 00": false, "0x10": false, "NaN": false, "9e": false, "1.2.3": false,
	} {
		if _, ok := parseCost(text); ok != want {
			t.Errorf("%q is a cost: %v", text, ok)
		}
	}
}

func FuzzParseCost(f *testing.F) {
	for _, text := range []string{"900", "900.0", "900.01", "9e+02", "12345e-2", "0.00e9", "1e-999", "1e999", "99999999999999999999"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, ok := parseCost(text)
		exact, known := new(big.Rat), false
		if ok {
			_, known = exact.SetString(text)
		}
		if !known {
			return
		}
		want := new(big.Int).Neg(exact.Num())
		if want.Neg(want.Div(want, exact.Denom())); want.Cmp(big.NewInt(limit.MaxUnits)) > 0 { // rounded up
			want.SetInt64(limit.MaxUnits)
		}
		if got != want.Int64() {
			t.Errorf("%q costs %d, want %d", text, got, want)
		}
	})
}
