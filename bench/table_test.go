package main

import (
	"errors"
	"strings"
	"testing"
)

func TestCellIsMedianAndQuartiles(t *testing.T) {
	for want, s := range map[string]series{
		"–":                 nil,
		"0.014":             {0.0141},
		"7.00":              {7},
		"90.0 (0.50–1.23k)": {0.5, 90, 1234.4},
		"3.00 (1.00–8.00)":  {1, 2, 4, 8},
		"1M (1k–2.35M)":     {1, 999.7, 999_700, 2_345_678, 9e9},
	} {
		if got := s.String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// The machine's speed varies, and one side misses a round: neither changes the ratio.
func TestTableComparesRoundByRound(t *testing.T) {
	p := new(report).getOrAddTable("results")
	for round, slow := range []float64{1, 10, 2} {
		p.round = round
		p.add("CPU", "here", slow)
		if round > 0 {
			p.add("CPU", "old", 2*slow)
		}
	}
	p.add("new", "here", 3)
	p.addRatioColumn("ratio", "here", "old")
	p.noteFailure("old", errors.New("does not know new"))
	p.noteFailure("old", errors.New("does not know new again"))
	const want = `| rounds: 3 | here             | old              | ratio            |
| --------- | ---------------- | ---------------- | ---------------- |
| CPU       | 2.00 (1.00–10.0) | 12.0 (4.00–20.0) | 0.50 (0.50–0.50) |
| new       | 3.00             | –                | –                |

old: does not know new
`
	if got := p.renderMarkdown(); got != want {
		t.Errorf("\n%s", got)
	}
	if got := p.renderForPage(); !strings.Contains(got, "| 2.00 | 12.0 | 0.50 (0.50–0.50) |") {
		t.Errorf("on the page:\n%s", got)
	}
}
