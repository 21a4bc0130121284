package limit

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var computedRates = map[string]string{
	"1.6666666666666667": "5/3s", "1.1574074074074073e-05": "1/d", "33.333333333333336/m": "100/3m",
	"1.6666666666667": "5/3s", "2.777777777777778E-4": "1/h", ".01666666666666666666": "1/m", "0.30000000000000004": "3/10s",
	"0.9999999999999999": "1/s", "1.0000000000": "1/s", "1e3": "1000/s", "1.0E7": "10000000/s", "1e+15": "1000000000000000/s",
	"1.6666666666666667 per minute": "5/3m", "1.6666666666666667rps": "5/3s", "0.3333333333333333k/s": "1000/3s", "1.5e1r/s": "15/s",
	"1.6666666666666667406815349750104360282421112060546875": "5/3s",

	// Exact rates keep their pair.
	"1.50": "150/100s", "1.666666667": "1666666667/1000000000s",
	// The pair of the digits is out of bounds.
	"0.001953125/d": "1/512d", "1.125/365d": "9/2920d", "900719925474099.7": "900719925474100/s",
	// The simplest fraction is out of bounds too.
	"3.141592653589793/w": "355/113w", "9007199254740992": "9007199254740991/s", "1.084e-10": "1/9223372036s",

	"9.1e15": "", "1.08e-10": "", "1e-18": "", "1e-19": "", "1e-36": "", "1e400": "", "1e-400": "", "1e99999999999999999999": "", "1e-99999999999999999999": "", "1.5/15000w": "",
	"0": "", "0e5": "", "0.0000000000": "", "-1.6666666666666667": "", "+1e3": "", "nan": "", "NaN": "", "inf": "", "Infinity": "",
	"0x10": "", "0x1p-2": "", "1,5": "", "1_0e1": "", "1e": "", "1e-": "", "1e/s": "", "e5": "", ".": "", "1.": "", "1e1.5": "", "1e3 ": "",
	"1e3/": "", "1e3/60": "", "1/1e3s": "", "1.000 per hour": "", "1.500k/s": "",
}

func TestComputedRates(t *testing.T) {
	for text, want := range computedRates {
		b := []byte(text)
		got, ok := ParseRate(b)
		if ok != (want != "") || (ok && got.String() != want) {
			t.Errorf("rate %q is %v, %v; want %q", text, got, ok, want)
		}
		if testing.AllocsPerRun(10, func() { ParseRate(b) }) > 0 {
			t.Errorf("rate %q allocates", text)
		}
	}
}

// printFloat prints the shortest digits, with an exponent of at least width digits below a threshold.
func printFloat(x, threshold float64, marker string, width int) string {
	if x >= threshold {
		return strconv.FormatFloat(x, 'f', -1, 64)
	}
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(x, 'e', -1, 64), "e-")
	return fmt.Sprintf("%s%s-%0*s", mantissa, marker, width, strings.TrimLeft(exponent, "0"))
}

var (
	pythonWhole = regexp.MustCompile(`^[0-9]+$`)
	javaWhole   = regexp.MustCompile(`^([0-9]+)(E|$)`)
)

// printers print a number below 10^7 as each language does. The sample is its own output for 5, 100/60, 1/86400 and 5e-7.
var printers = []struct {
	name, sample string
	print        func(float64) string
}{
	{"Python", "5.0 1.6666666666666667 1.1574074074074073e-05 5e-07", func(x float64) string {
		return pythonWhole.ReplaceAllString(printFloat(x, 1e-4, "e", 2), "$0.0")
	}},
	{"JavaScript", "5 1.6666666666666667 0.000011574074074074073 5e-7", func(x float64) string { return printFloat(x, 1e-6, "e", 1) }},
	{"Java", "5.0 1.6666666666666667 1.1574074074074073E-5 5.0E-7", func(x float64) string {
		return javaWhole.ReplaceAllString(printFloat(x, 1e-3, "E", 1), "$1.0$2")
	}},
	{"Lua", "5 1.6666666666667 1.1574074074074e-05 5e-07", func(x float64) string { return fmt.Sprintf("%.14g", x) }},
	{"C's %.17g", "5 1.6666666666666667 1.1574074074074073e-05 4.9999999999999998e-07", func(x float64) string { return fmt.Sprintf("%.17g", x) }},
}

func TestAPrintedQuotientDecidesAsTheExactRate(t *testing.T) { checkPrintedQuotients(t, 5000) }

func checkPrintedQuotients(t *testing.T, rounds int) {
	for _, p := range printers {
		got := strings.Join([]string{p.print(5), p.print(100.0 / 60), p.print(1.0 / 86400), p.print(5e-7)}, " ")
		if got != p.sample {
			t.Fatalf("%s prints %s, not %s", p.name, p.sample, got)
		}
	}
	const maxCount, maxSeconds = 100_000, 30 * 86400
	r := rand.New(rand.NewPCG(1, 2))
	computed := 0
	for range rounds {
		// The largest numbers have the closest neighbours.
		n := []int64{1 + r.Int64N(100), 1 + r.Int64N(maxCount), maxCount - r.Int64N(100)}[r.IntN(3)]
		seconds := []int64{60, 3600, 86400, maxSeconds, 1 + r.Int64N(600), 1 + r.Int64N(maxSeconds), maxSeconds - r.Int64N(1000)}[r.IntN(7)]
		exact := BucketLimit{n, Rate{n, seconds * second}}
		for _, p := range printers {
			text := []byte(p.print(float64(n) / float64(seconds)))
			rate, ok := ParseRate(text)
			if released, accepted := ParseExactRate(text); accepted {
				if rate != released {
					t.Fatalf("%s has changed from %v to %v", text, released, rate)
				}
				continue
			}
			computed++
			if !ok || mul(rate.Count, exact.Rate.Period) != mul(n, rate.Period) {
				t.Fatalf("%s prints %d / %d as %s, which is read as %v, %v", p.name, n, seconds, text, rate, ok)
			}
			checkSameDecisions(t, r, BucketLimit{n, rate}, exact)
		}
	}
	if computed < 4*rounds {
		t.Errorf("only %d rates were computed ones", computed)
	}
}

func checkSameDecisions(t *testing.T, r *rand.Rand, computed, exact BucketLimit) {
	var a, b Bucket
	now := int64(1e18)
	for range 8 {
		cost := 1 + r.Int64N(exact.Capacity)
		var got, want Result
		a, got = computed.Decide(a, cost, Consume, now)
		b, want = exact.Decide(b, cost, Consume, now)
		if got != want {
			t.Fatalf("%v decides %+v, and %v decides %+v", computed, got, exact, want)
		}
		now += r.Int64N(exact.Rate.Period / 2)
	}
}

func TestComputedRatesMatchTheOracle(t *testing.T) { checkRandomDecimals(t, 2000) }

func checkRandomDecimals(t *testing.T, rounds int) {
	r := rand.New(rand.NewPCG(3, 4))
	periods := []string{"", "", "/ms", "/m", "/h", "/d", "/w", "/52w", "/5000w", "k per hour"}
	for range rounds {
		x := math.Pow(10, r.Float64()*32-15)
		if r.IntN(3) == 0 { // around the edge of the tolerance of a simple fraction
			x = float64(1+r.IntN(1000)) / float64(1+r.IntN(1000)) * (1 + r.NormFloat64()*1e-12)
		}
		text := strconv.FormatFloat(x, "ef"[r.IntN(2)], r.IntN(25), 64) + periods[r.IntN(len(periods))]
		checkComputedRate(t, []byte(text))
	}
}

func FuzzComputedRate(f *testing.F) {
	for text := range computedRates {
		f.Add([]byte(text))
	}
	f.Fuzz(checkComputedRate)
}

func checkComputedRate(t *testing.T, b []byte) {
	got, ok := ParseRate(b)
	exact, isExact := ParseExactRate(b)
	x, period := readDecimalRate(string(b))
	right := got == exact
	if !isExact && x != nil {
		right = isApproximation(got, x, period)
	}
	if !right || ok != (got != Rate{}) {
		t.Fatalf("ParseRate(%q) = %v, %v", b, got, ok)
	}
	again, _ := ParseExactRate([]byte(got.String()))
	if again != got {
		t.Fatalf("%q has no exact spelling: %v", b, got)
	}
}

var computedGrammar = regexp.MustCompile(`(?s)\A(([0-9]*)(?:\.([0-9]+))?(?:[eE]([-+]?[0-9]+))?)([^0-9.].*)?\z`)

// readDecimalRate returns the first 18 digits of a rate's count, or nil.
func readDecimalRate(text string) (x *big.Rat, period int64) {
	m := computedGrammar.FindStringSubmatch(text)
	if m == nil {
		return nil, 0
	}
	unit, ok := ParseExactRate([]byte("1" + m[5]))
	significant := strings.TrimLeft(m[2]+m[3], "0")
	if !ok || significant == "" || (groupedGrammar.MatchString(m[1]) && !rateGrammar.MatchString(text)) {
		return nil, 0
	}
	kept := min(len(significant), 18)
	exponent, _ := strconv.ParseInt(m[4], 10, 32)
	exponent += int64(len(significant) - kept - len(m[3]))
	x, _ = new(big.Rat).SetString(fmt.Sprintf("%se%d", significant[:kept], min(max(exponent, -99), 99)))
	return x.Mul(x, big.NewRat(unit.Count, 1)), unit.Period
}

// isApproximation reports whether x per period should be read as got, which is zero for an error. Unlike the parser, the
// oracle works on big rationals, and on the two ends of an interval instead of its middle.
func isApproximation(got Rate, x *big.Rat, period int64) bool {
	partOfX := func(parts int64) *big.Rat { return new(big.Rat).Mul(x, big.NewRat(1, parts)) }
	simplestWithin := func(radius *big.Rat) *big.Rat {
		return simplestBetween(new(big.Rat).Sub(x, radius), new(big.Rat).Add(x, radius))
	}
	fits := func(f *big.Rat) bool {
		return f.Num().BitLen() <= 53 && f.Denom().Cmp(big.NewInt(math.MaxInt64/period)) <= 0
	}
	is := func(f *big.Rat) bool { return got == Rate{f.Num().Int64(), f.Denom().Int64() * period} }

	simplest := simplestWithin(partOfX(1e12))
	if simplest.IsInt() {
		simplest = floorOf(new(big.Rat).Add(x, big.NewRat(1, 2)))
	}
	switch {
	case fits(simplest):
		return is(simplest)
	case !fits(simplestWithin(partOfX(1000))):
		return got == Rate{}
	case simplest.IsInt():
		return got == Rate{MaxUnits, period}
	case got.Period < period:
		return false
	}
	f := big.NewRat(got.Count, got.Period/period)
	nearer := new(big.Rat).Sub(x, f)
	nearer.Abs(nearer).Sub(nearer, new(big.Rat).SetFloat64(0x1p-300))
	return is(f) && fits(f) && !fits(simplestWithin(nearer))
}

func floorOf(x *big.Rat) *big.Rat { return new(big.Rat).SetInt(new(big.Int).Div(x.Num(), x.Denom())) }

// simplestBetween returns the fraction with the smallest denominator from low to high.
func simplestBetween(low, high *big.Rat) *big.Rat {
	whole := floorOf(low)
	if low.IsInt() {
		return whole
	}
	if floorOf(high).Cmp(whole) > 0 {
		return whole.Add(whole, big.NewRat(1, 1))
	}
	invert := func(x *big.Rat) *big.Rat { return new(big.Rat).Inv(new(big.Rat).Sub(x, whole)) }
	rest := simplestBetween(invert(high), invert(low))
	return rest.Add(whole, rest.Inv(rest))
}

func BenchmarkParseRate(b *testing.B) {
	for _, text := range []string{"100/m", "1.6666666666666667", "1.1574074074074073e-05", "1.618033988749895"} {
		b.Run(strings.ReplaceAll(text, "/", "_per_"), func(b *testing.B) {
			word := []byte(text)
			for b.Loop() {
				ParseRate(word)
			}
		})
	}
}
