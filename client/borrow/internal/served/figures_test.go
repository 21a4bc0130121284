//go:build slow && !race

package served

import (
	"fmt"
	"testing"
	"time"
)

// TestFigures prints the table "borrowers" of make bench, from the real borrowing code in virtual time. Unless a row says
// otherwise, 100 borrowers share a key with a burst of 10,000 and a rate of 10,000 a second. A denial is wrong if a
// server without loans would have allowed the request. That is a net count, so it can be slightly negative.
func TestFigures(t *testing.T) {
	const length = 20 * time.Second
	skewed := steady(80, length)
	skewed[0].skewed, skewed[1].skewed = true, true
	fmt.Println("| load, of the rate | decided locally | commands per 100 requests | wrong denials | used, of the rate |\n| --- | --- | --- | --- | --- |")
	for _, c := range []struct {
		name, options string
		borrowers     int
		phases        []phase
	}{
		{"80 %", "", 100, steady(80, length)},
		{"95 %", "", 100, steady(95, length)},
		{"110 %", "", 100, steady(110, length)},
		{"200 %", "", 100, steady(200, length)},
		{"a surge from 50 % to 3000 %", "", 100, []phase{{length: 3 * time.Second, perSecond: 5000}, {length: time.Second, perSecond: 300_000}}},
		{"80 % from the start", "", 100, steady(80, length)[1:]},
		{"80 %, skewed", "", 100, skewed},
		{"80 %, a horizon of 100 ms", "BORROW 100ms", 100, steady(80, length)},
		{"80 %, 10 borrowers", "", 10, steady(80, length)},
		{"80 %, 1000 borrowers", "", 1000, steady(80, length)},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := simulate(t, c.borrowers, c.options, c.phases...)
			fmt.Printf("| %s | %.1f %% | %.1f | %.2f %% | %.1f %% |\n", c.name, f.Local, f.Commands, f.Wrong, f.Used)
		})
	}
}
