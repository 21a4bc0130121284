package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// table holds the value of each cell in each round.
type table struct {
	name             string
	rows, columns    []string
	values           map[cell]map[int]float64 // each cell's values, keyed by round
	ratios           []ratio
	externalMarkdown string   // Markdown from an external command, used instead of values
	notes            []string // why a row is missing
	commands         []string // command lines that produced the table
	finished         bool     // whether all rounds succeeded
	round            int      // index of the current round

	format    func(series) string // formats a cell; nil shows the median and quartiles
	hiddenRow string              // row used for ratios but not shown, because another table has its results
}

type cell struct{ row, column string }

// ratio is a derived cell, at = of ÷ to, computed per round. A temporary slowdown of the machine affects both
// operands, so this is more stable than the ratio of two medians.
type ratio struct{ at, of, to cell }

func appendUnique[T comparable](list []T, s T) []T {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

// add records the value of this round.
func (t *table) add(row, column string, value float64) {
	t.rows, t.columns = appendUnique(t.rows, row), appendUnique(t.columns, column)
	c := cell{row, column}
	if t.values[c] == nil {
		t.values[c] = map[int]float64{}
	}
	t.values[c][t.round] = value
}

// addRatioColumn adds a column that divides the column "of" by the column "to", for all existing rows.
func (t *table) addRatioColumn(column, of, to string) {
	for _, row := range t.rows {
		t.ratios = appendUnique(t.ratios, ratio{cell{row, column}, cell{row, of}, cell{row, to}})
	}
}

// noteFailure adds a note that explains why a measurement failed. It keeps only the first error for each
// measurement.
func (t *table) noteFailure(what string, err error) {
	what += ": "
	if !slices.ContainsFunc(t.notes, func(n string) bool { return strings.HasPrefix(n, what) }) {
		t.notes = append(t.notes, what+err.Error())
	}
}

// series holds a cell's values from all rounds, sorted.
type series []float64

func (t *table) series(row, column string) series {
	c := cell{row, column}
	list := slices.Collect(maps.Values(t.values[c]))
	if i := slices.IndexFunc(t.ratios, func(r ratio) bool { return r.at == c }); i >= 0 {
		for round, a := range t.values[t.ratios[i].of] {
			if b, ok := t.values[t.ratios[i].to][round]; ok {
				list = append(list, a/b)
			}
		}
	}
	slices.Sort(list)
	return list
}

func (s series) median() float64 { return (s[(len(s)-1)/2] + s[len(s)/2]) / 2 }

// quartiles returns the lower and upper quartile, rounded outwards to measured values. For up to four rounds, these
// are the minimum and the maximum.
func (s series) quartiles() (low, high float64) {
	i := (len(s) - 1) / 4
	return s[i], s[len(s)-1-i]
}

func (s series) String() string {
	switch len(s) {
	case 0:
		return "–"
	case 1:
		return formatNumber(s[0])
	}
	low, high := s.quartiles()
	return fmt.Sprintf("%s (%s–%s)", formatNumber(s.median()), formatNumber(low), formatNumber(high))
}

// formatMedianAndMax shows the median and the maximum as whole numbers.
func (s series) formatMedianAndMax() string {
	return fmt.Sprintf("%.0f (max %.0f)", s.median(), s[len(s)-1])
}

// formatNumber shows at most three significant digits.
func formatNumber(v float64) string {
	switch {
	case v >= 999_500:
		return fmt.Sprintf("%.3gM", v/1e6)
	case v >= 999.5:
		return fmt.Sprintf("%.3gk", v/1e3)
	case v >= 99.95:
		return fmt.Sprintf("%.0f", v)
	case v >= 9.995:
		return fmt.Sprintf("%.1f", v)
	case v == 0:
		return "0"
	case v > 0 && v < 0.0995:
		return fmt.Sprintf("%.3f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// renderMarkdown returns the table in Markdown, or "" if there is nothing to show.
func (t *table) renderMarkdown() string { return t.render(series.String) }

// renderForPage is like renderMarkdown, but shows quartiles only for ratios.
func (t *table) renderForPage() string {
	return t.render(func(s series) string { return formatNumber(s.median()) })
}

// render formats measured values with formatValue, unless the table has a format of its own.
func (t *table) render(formatValue func(series) string) string {
	if t.format != nil {
		formatValue = t.format
	}
	columns := slices.Clone(t.columns)
	for _, r := range t.ratios {
		columns = appendUnique(columns, r.at.column)
	}
	var lines [][]string
	rounds := 0
	for _, row := range t.rows {
		line, measured := []string{row}, 0
		for _, column := range columns {
			s := t.series(row, column)
			text := s.String()
			if t.values[cell{row, column}] != nil {
				text = formatValue(s)
			}
			line, measured = append(line, text), max(measured, len(s))
		}
		if measured > 0 && row != t.hiddenRow {
			lines, rounds = append(lines, line), max(rounds, measured)
		}
	}
	text := t.externalMarkdown
	if rounds > 0 {
		text = formatMarkdownTable(append([]string{fmt.Sprintf("rounds: %d", rounds)}, columns...), lines)
	}
	for _, n := range t.notes {
		text += "\n" + n + "\n"
	}
	return text
}

// formatMarkdownTable formats a Markdown table, padded so that its columns line up in a terminal.
func formatMarkdownTable(head []string, rows [][]string) string {
	lines := append([][]string{head, make([]string, len(head))}, rows...)
	width := make([]int, len(head))
	for _, line := range lines {
		for i, c := range line {
			width[i] = max(width[i], utf8.RuneCountInString(c))
		}
	}
	var b strings.Builder
	for i, line := range lines {
		fill := " "
		if i == 1 {
			fill = "-"
		}
		for j, c := range line {
			b.WriteString("| " + c + strings.Repeat(fill, width[j]-utf8.RuneCountInString(c)) + " ")
		}
		b.WriteString("|\n")
	}
	return b.String()
}
