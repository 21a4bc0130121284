package httpapi

import (
	"encoding/json"
	"math/big"
	"strings"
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
		want.Neg(want.Div(want, exact.Denom()))
		if want.Cmp(big.NewInt(limit.MaxUnits)) > 0 { // rounded up
			want.SetInt64(limit.MaxUnits)
		}
		if got != want.Int64() {
			t.Errorf("%q costs %d, want %d", text, got, want)
		}
	})
}

func TestCostsInABodyAreWholeByValue(t *testing.T) {
	const tooLarge, fractional = "want at most 9007199254740991", "want a whole number"
	for cost, want := range map[string]string{
		"3200.0": "ok:3200:", "1e3": "ok:1000:", "3.2E+3": "ok:3200:", "1200e-2": "ok:12:", "0.05e2": "ok:5:", "-0.0": "ok:0:", "0e999999999": "ok:0:",
		"9007199254740991.0": "ok:9007199254740991:", "1" + strings.Repeat("0", 60000) + "e-60000": "ok:1:",
		"9007199254740992": tooLarge, "99999999999999999999": tooLarge, "1e16": tooLarge, "1e999999999": tooLarge, "1e99999999999999999999": tooLarge,
		"1.5": fractional, "1.0000000000000000001": fractional, "9007199254740990.5": fractional, "1e-99999999999999999999": fractional,
		"-1.0": "want 0 or more", "'5'": "want a number", "true": "want a number", "[1]": "want a number",
	} {
		w := newHandler(t, billingPolicies...).send("/v1/check", bodyOf("'mode':'force'", "budget "+cost))
		if got := summary(t, w); !strings.Contains(got, want) || (w.Code == 400) != strings.HasPrefix(want, "want") {
			t.Errorf("%.40s: %s, want %s", cost, got, want)
		}
	}
}

func FuzzWholeCost(f *testing.F) {
	for _, text := range []string{"900", "900.0", "900.01", "9E+02", "12300e-2", "-0.00e9", "-1", "1e-999", "1e999", "9007199254740991", "0.9007199254740992e16", `"5"`, "{}"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var value json.RawMessage
		if json.Unmarshal([]byte(text), &value) != nil {
			return
		}
		got, want := parseJSONCost(value)
		exact, known := new(big.Rat).SetString(string(value))
		if !known { // no number, or its exponent is too large for big.Rat
			if got != 0 {
				t.Errorf("%s costs %d", value, got)
			}
			return
		}
		valid := exact.IsInt() && exact.Sign() >= 0 && exact.Num().Cmp(big.NewInt(limit.MaxUnits)) <= 0
		if valid != (want == "") || (valid && got != exact.Num().Int64()) {
			t.Errorf("%s costs %d, or should be %q", value, got, want)
		}
	})
}
