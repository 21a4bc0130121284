package input

import (
	"math/big"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

const rejected = -1

var unitsCases = map[string]int64{
	"5": 5, "5.0": 5, "0.0": 0, "0e0": 0, "0e99999999999999999999": 0, "1200e-2": 12, "0.05e2": 5,
	"1.0E7": 1e7, "1e+06": 1e6, "1.2345678E7": 12345678, "1.25E2": 125, "10.000E3": 10000, "1.000000e+06": 1e6,
	"9.007199254740991E15": limit.MaxUnits, "9.007199254740992E15": rejected, "1e16": rejected,
	"1.25E1": rejected, "10.000": rejected, "5.00": rejected, "1e-1": rejected, "1.0000000000000000000001e3": rejected,
	"1e400": rejected, "1e18446744073709551617": rejected, "1e-18446744073709551616": rejected, "18446744073709551617e0": rejected,
	"": rejected, ".0": rejected, "5.": rejected, "e5": rejected, ".5e1": rejected, "5.e1": rejected, "5e": rejected, "5e+": rejected,
	"5e+-1": rejected, "5e1.0": rejected, "5e1s": rejected, "-5e0": rejected, "+5e0": rejected, "0x1e2": rejected, "Infinity": rejected,
	"1." + strings.Repeat("0", 60) + "e1": 10,
	"1." + strings.Repeat("0", 61) + "e1": rejected,
}

func TestUnits(t *testing.T) {
	for text, want := range unitsCases {
		word := []byte(text)
		got, ok := Units(word)
		if ok != (want != rejected) || (ok && got != want) {
			t.Errorf("%q is %d, %t, want %d", text, got, ok, want)
		}
		if testing.AllocsPerRun(1, func() { Units(word); Period(word) }) > 0 {
			t.Errorf("%q allocates", text)
		}
	}
}

func TestUnitsReadsEveryWholeFloat(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		want := random.Int64N(limit.MaxUnits+1) >> random.IntN(53)
		for _, format := range []byte("gE") {
			text := strconv.FormatFloat(float64(want), format, -1, 64)
			if got, ok := Units([]byte(text)); !ok || got != want {
				t.Fatalf("%s is %d, %t", text, got, ok)
			}
		}
	}
}

func TestMaxWaitReadsEveryZero(t *testing.T) {
	for _, text := range []string{"0", "0.0", "0s", "0ms", "0e0", "0.000000e+00"} {
		if got, ok := MaxWait([]byte(text)); !ok || got != limit.NoWait {
			t.Errorf("%s is %d, %t", text, got, ok)
		}
	}
}

var (
	plainNumber      = regexp.MustCompile(`^[0-9]+(\.0)?$`)
	scientificNumber = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?)[eE]([+-]?[0-9]+)$`)
)

// exactUnits is Units by its definition.
func exactUnits(text string) (int64, bool) {
	if m := scientificNumber.FindStringSubmatch(text); m != nil && len(text) <= maxFloatLength {
		exponent, _ := strconv.ParseInt(m[2], 10, 8) // saturates, far beyond what 64 digits can offset
		text = m[1] + "e" + strconv.FormatInt(exponent, 10)
	} else if !plainNumber.MatchString(text) {
		return 0, false
	}
	value, _ := new(big.Rat).SetString(text)
	if !value.IsInt() || value.Num().Cmp(big.NewInt(limit.MaxUnits)) > 0 {
		return 0, false
	}
	return value.Num().Int64(), true
}

func FuzzUnits(f *testing.F) {
	for text := range unitsCases {
		f.Add(text)
	}
	for _, text := range []string{"2305843009", "2305843010", "2.305843009e9", "1h30m", "1h30", "5s.0"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want, valid := exactUnits(text)
		if got, ok := Units([]byte(text)); got != want || ok != valid {
			t.Errorf("%q is %d, %t, want %d, %t", text, got, ok, want, valid)
		}
		canonical := text
		if valid {
			canonical = strconv.FormatInt(want, 10)
		}
		want, valid = limit.ParsePeriod([]byte(canonical))
		if got, ok := Period([]byte(text)); got != want || ok != valid {
			t.Errorf("period %q is %d, %t, want %d, %t", text, got, ok, want, valid)
		}
	})
}
