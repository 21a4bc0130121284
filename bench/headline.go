package main

import (
	"slices"
	"strings"
)

// headlines are the figures that lead the page, and that the README repeats. Each is the CPU ratio of the row whose
// name ends in rowSuffix. A row's name starts with the peer's.
var headlines = []struct{ stint, peer, table, rowSuffix string }{
	{"one node", "`INCR`, no persistence", "durability", "no persistence, INCR -P 16"},
	{"one node", "`INCR`, `appendfsync everysec`", "durability", "everysec, INCR -P 16"},
	{"one node", "Lua token bucket, `appendfsync everysec`", "durability", "everysec, Lua bucket -P 16"},
	{"three nodes", "native limiter (`INCREX`), two replicas, `appendfsync always`", "cluster", "INCREX -P 16"},
	{"three nodes, only 1,000 `CHECK`s/s", "Lua script, replicated as above", clusterCostTable, "1k requests/s"},
}

// renderHeadline returns the table of headlines. It reads them from the page, since a run may measure only some
// tables.
func renderHeadline(page string) string {
	text := "| stint | Redis | CPU, stint ÷ Redis |\n| --- | --- | --- |\n"
	for _, h := range headlines {
		_, rest, _ := strings.Cut(page, beginMarker(h.table))
		section, _, _ := strings.Cut(rest, endMarker(h.table))
		text += "| " + h.stint + " | " + h.peer + " | " + findCPURatio(section, h.rowSuffix) + " |\n"
	}
	return text
}

// findCPURatio returns the median of a row's CPU ratio in a Markdown table, or a dash if it was not measured.
func findCPURatio(markdown, rowSuffix string) string {
	column := -1
	for line := range strings.Lines(markdown) {
		cells := strings.Split(line, " | ")
		if column < 0 {
			column = slices.IndexFunc(cells, func(heading string) bool { return strings.HasPrefix(heading, "CPU, stint ÷") })
		} else if strings.HasSuffix(strings.TrimSpace(cells[0]), rowSuffix) {
			return strings.Fields(cells[column])[0]
		}
	}
	return "–"
}
