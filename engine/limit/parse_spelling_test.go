package limit

import (
	"math/big"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

func TestSpellings(t *testing.T) {
	for text, want := range map[string]string{
		"100 per minute": "100/m", "100 Requests Per 5 Minutes": "100/5m", "10r/s": "10/s", "10 req / sec": "10/s", "50rps": "50/s", "60 RPM": "60/m",
		"1k/s": "1000/s", "1.5K/h": "1500/h", "2M/d": "2000000/d", "5/1h30m": "5/90m", "2.5 per hour": "25/10h", "1.000/h": "1000/1000h",

		"1m/s": "", "1M": "", "100/M": "", "100/month": "", "1,000/h": "", "1 000/h": "", "1.000 per hour": "", "1.500k/s": "",
		"100 minute": "", "100 per": "", "100 per 60": "", "1/1.5ms": "", "9007199254741k/s": "",
	} {
		b := []byte(text)
		if got, ok := ParseExactRate(b); ok != (want != "") || (ok && got.String() != want) {
			t.Errorf("rate %q is %v, %v; want %q", text, got, ok, want)
		}
		if n := testing.AllocsPerRun(10, func() { ParseExactRate(b) }); n > 0 {
			t.Errorf("rate %q allocates", text)
		}
	}
	for text, want := range map[string]string{
		"1h30m": "90m", "1h0m0s": "1h", "1 day 12 hours": "36h", "1.5h": "90m", "0.250s": "250ms", "Hour": "1h",

		"1M": "", "1h30": "", "1m1h": "", "1m1m": "", "minutes": "", "3.600s": "", "1500us": "", "1.5": "",
	} {
		if got, ok := ParsePeriod([]byte(text)); ok != (want != "") || (ok && PeriodString(got) != want) {
			t.Errorf("period %q is %v, %v; want %q", text, got, ok, want)
		}
	}
}

// TestSpellingsKeepTheirMeaning compares generated text with the canonical grammar, which is all that earlier releases
// read, and with the oracles below. Every rate has a canonical form.
func TestSpellingsKeepTheirMeaning(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(choices string) string {
		all := strings.Split(choices, "|")
		return all[r.IntN(len(all))]
	}
	number := func() string {
		return pick("|0|1|1|7|060|100|1000|2305843010|9007199254740991") + pick("|||||||.|.5|.000|.125|.000000001")
	}
	part := func() string { return number() + pick("||| ") + pick("|ms|s|m|h|d|w|sec|minute|hour|M|Hours|us|x") }
	canonical, spelled := 0, 0
	for range 10_000 {
		period := part()
		if r.IntN(4) == 0 {
			period += part()
		}
		checkParsePeriod(t, []byte(period))
		text := []byte(number() + pick("||||k|M|m") + pick("/|/|/|r/| per | requests / ") + period)
		checkParseRate(t, text)
		rate, ok := ParseExactRate(text)
		if !ok {
			continue
		}
		if again, _ := ParseExactRate([]byte(rate.String())); again != rate || !rateGrammar.MatchString(rate.String()) {
			t.Fatalf("%q has no canonical form: %v", text, rate)
		}
		if rateGrammar.Match(text) {
			canonical++
		} else {
			spelled++
		}
	}
	if canonical < 200 || spelled < 200 {
		t.Errorf("only %d canonical and %d other rates were valid", canonical, spelled)
	}
}

var (
	partGrammar    = regexp.MustCompile(`\A([0-9.]+) *([A-Za-z]+)(?: *([0-9].*))?\z`)
	spelledGrammar = regexp.MustCompile(`\A([0-9.]+)([kKM]?) *(?i:[rq]p([sm])|(?:(?:r|reqs?|requests?)\b *)?(?:/ *(.*)|per(?: +(.*)|([0-9].*))))\z`)
	decimalGrammar = regexp.MustCompile(`\A([0-9]+)(?:\.([0-9]{1,9}))?\z`)
	groupedGrammar = regexp.MustCompile(`\A[1-9][0-9]{0,2}\.[0-9]{3}\z`)
	notASCII       = regexp.MustCompile(`[^ -~]`)
	moreUnitNs     = map[string]int64{
		"hr": hour, "wk": week, "msec": 1e6, "millisecond": 1e6, "us": 1e3, "usec": 1e3, "microsecond": 1e3, "ns": 1, "nsec": 1, "nanosecond": 1,
	}
)

func unitOracle(word string, plural bool) int64 {
	if word == "M" {
		return 0
	}
	word = strings.ToLower(word)
	if plural && len(word) > 2 && !strings.HasSuffix(word, "ss") {
		word = strings.TrimSuffix(word, "s")
	}
	return unitNs[word] + moreUnitNs[word]
}

// decimalOracle returns the digits of a number, or nil, and how many are decimals.
func decimalOracle(text string) (*big.Int, int) {
	if m := decimalGrammar.FindStringSubmatch(text); m != nil && !groupedGrammar.MatchString(text) {
		if n, _ := new(big.Int).SetString(m[1]+m[2], 10); n.BitLen() <= 53 {
			return n, len(m[2])
		}
	}
	return nil, 0
}

func tenTo(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// spelledPeriodOracle returns ns, or 0.
func spelledPeriodOracle(text string, plural bool) int64 {
	if len(text) > maxLenientLength || notASCII.MatchString(text) {
		return 0
	}
	if ns := unitOracle(text, plural); ns >= millisecond {
		return ns
	}
	sum := new(big.Int)
	for previous := int64(week + 1); text != ""; {
		m := partGrammar.FindStringSubmatch(text)
		if m == nil {
			return 0
		}
		n, decimals := decimalOracle(m[1])
		unit := unitOracle(m[2], true)
		if n == nil || unit == 0 || unit >= previous {
			return 0
		}
		ns := new(big.Rat).SetFrac(n.Mul(n, big.NewInt(unit)), tenTo(decimals))
		if !ns.IsInt() {
			return 0
		}
		sum.Add(sum, ns.Num())
		text, previous = m[3], unit
	}
	if !sum.IsInt64() || sum.Int64()%millisecond != 0 {
		return 0
	}
	return sum.Int64()
}

func spelledRateOracle(text string) (Rate, bool) {
	m := spelledGrammar.FindStringSubmatch(text)
	if m == nil || len(text) > maxLenientLength || notASCII.MatchString(text) {
		return Rate{}, false
	}
	count, decimals := decimalOracle(m[1])
	if count == nil {
		return Rate{}, false
	}
	decimals -= map[string]int{"k": 3, "K": 3, "M": 6}[m[2]]
	count.Mul(count, tenTo(max(-decimals, 0)))
	period := big.NewInt(spelledPeriodOracle(strings.ToLower(m[3])+m[4]+m[5]+m[6], true))
	period.Mul(period, tenTo(max(decimals, 0)))
	if count.Sign() == 0 || count.BitLen() > 53 || period.Sign() == 0 || !period.IsInt64() {
		return Rate{}, false
	}
	return Rate{count.Int64(), period.Int64()}, true
}
