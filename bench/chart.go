package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// chartFrame is the chart's SVG template. It paints its own background, so that the chart stays legible if the
// page's theme differs from the system's.
const chartFrame = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 780 %[1]d" width="780" height="%[1]d" role="img" aria-labelledby="title" aria-describedby="desc">
<title id="title">%[2]s</title>
<desc id="desc">%[3]s</desc>
<style>
text{font:13px system-ui,-apple-system,"Segoe UI",sans-serif;fill:#1f2328}.head{font-weight:600}.title{font-size:16px}.small{font-size:11px;fill:#59636e}
.back{fill:#f6f8fa}.stint{fill:#218bff}.peer{fill:#9ea7b3}.axis{stroke:#818b98;fill:none}.spread{stroke:#1f2328}
@media (prefers-color-scheme:dark){text{fill:#f0f6fc}.small{fill:#b7bdc8}.back{fill:#212830}.peer{fill:#6e7681}.spread{stroke:#f0f6fc}}
</style>
<rect class="back" width="780" height="%[1]d" rx="8"/>
<text class="head title" x="16" y="28">%[2]s</text>
<text class="small" x="16" y="46">%[4]s Medians and quartiles; each panel has its own scale.</text>
<text x="220" y="76">Requests/s (higher is better)</text><text x="500" y="76">Server CPU, µs/request (lower is better)</text>
%[5]s</svg>
`

// The vertical distance between bars and the length of an axis, in pixels.
const barPitch, axisWidth = 22, 216

// renderResultsChart draws throughput and CPU time without and with pipelining.
func renderResultsChart(t *table, title, caption string) string {
	var body, desc strings.Builder
	y := 108
	for _, group := range []struct {
		name  string
		depth int
	}{{"No pipelining", 1}, {"Pipelines of 16", 16}} {
		fmt.Fprintf(&body, `<text class="head" x="16" y="%d">%s</text>`+"\n", y-8, group.name)
		var rows []string
		for _, row := range t.rows {
			if name, ok := strings.CutSuffix(row, rowName("", group.depth)); ok {
				fmt.Fprintf(&body, `<text x="16" y="%d">%s</text>`+"\n", y+len(rows)*barPitch+13, html.EscapeString(name))
				fmt.Fprintf(&desc, "%s, %s: %s requests/s, %s µs of CPU. ", group.name, name, formatNumber(t.series(row, rateColumn).median()), formatNumber(t.series(row, cpuColumn).median()))
				rows = append(rows, row)
			}
		}
		renderBarPanel(&body, t, rows, rateColumn, 220, y)
		renderBarPanel(&body, t, rows, cpuColumn, 500, y)
		y += len(rows)*barPitch + 52
	}
	return fmt.Sprintf(chartFrame, y-22, html.EscapeString(title), html.EscapeString(desc.String()), html.EscapeString(caption), body.String())
}

// renderBarPanel draws one column as bars on a linear axis from zero.
func renderBarPanel(b *strings.Builder, t *table, rows []string, column string, x, y int) {
	end := 0.0
	for _, row := range rows {
		_, high := t.series(row, column).quartiles()
		end = max(end, high)
	}
	step := math.Pow(10, math.Floor(math.Log10(end))) / 2
	end = math.Ceil(end/step) * step
	scale := axisWidth / end
	fmt.Fprintf(b, `<g transform="translate(%d %d)">`+"\n", x, y)
	for i, row := range rows {
		class := "peer"
		if strings.HasPrefix(row, "stint") {
			class = "stint"
		}
		s, top := t.series(row, column), i*barPitch
		low, high := s.quartiles()
		fmt.Fprintf(b, `<rect class="%s" y="%d" width="%.1f" height="16"/><path class="spread" d="M%.1f %dv6m0-3H%.1fm0-3v6"/><text x="%.1f" y="%d">%s</text>`+"\n",
			class, top, s.median()*scale, low*scale, top+5, high*scale, high*scale+6, top+13, formatNumber(s.median()))
	}
	bottom := len(rows) * barPitch
	fmt.Fprintf(b, `<path class="axis" d="M0 -3V%dv4m0-4h%[2]dv4m0-4h%[2]dv4"/>`, bottom, axisWidth/2)
	for i, label := range []string{"0", formatNumber(end / 2), formatNumber(end)} {
		fmt.Fprintf(b, `<text class="small" text-anchor="middle" x="%d" y="%d">%s</text>`, i*axisWidth/2, bottom+16, label)
	}
	b.WriteString("\n</g>\n")
}
