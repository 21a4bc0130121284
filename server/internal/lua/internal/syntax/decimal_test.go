package syntax

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

func checkDecimal(t *testing.T, text string) {
	if got, ok := parseDecimal([]byte(text)); ok {
		if want, rest, ok := ScanNumber(text); got != want || rest != "" || !ok {
			t.Fatalf("%q is %v, want %v before %q", text, got, want, rest)
		}
	}
}

func TestDecimalsAreRoundedOnce(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 50_000 {
		text := strconv.FormatUint(r.Uint64()>>r.IntN(30), 10)
		at := r.IntN(len(text) + 1)
		checkDecimal(t, text)
		checkDecimal(t, text[:at]+"."+text[at:])
	}
}

func FuzzParseDecimal(f *testing.F) {
	for _, text := range []string{"", ".", "1.", "1.2.3", "9007199254740993", "9999999999999999999", "0.00000000000000001"} {
		f.Add(text)
	}
	f.Fuzz(checkDecimal)
}
