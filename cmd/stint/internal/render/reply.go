package render

import (
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/resp"
)

// Reply formats a reply as lines of text. The fields argument names the elements of an array reply, and the rows
// argument names the columns of its nested arrays. Both may be empty.
func Reply(r resp.Reply, fields, rows []string) []string {
	noRow := func(item resp.Reply) bool { return item.Kind != '*' }
	switch {
	case r.Items == nil:
		return []string{formatScalar(r)}
	case r.Kind == '%':
		var names []string
		var values []resp.Reply
		for pair := range slices.Chunk(r.Items, 2) {
			names, values = append(names, formatScalar(pair[0])), append(values, pair[1])
		}
		return formatPairs(names, values, rows)
	case len(fields) > 0:
		return formatPairs(fields, r.Items, rows)
	case len(rows) > 0 && !slices.ContainsFunc(r.Items, noRow):
		return formatTable(rows, r.Items)
	}
	nested := slices.ContainsFunc(r.Items, func(item resp.Reply) bool { return item.Items != nil })
	var out []string
	for _, item := range r.Items {
		for i, line := range Reply(item, nil, rows) {
			switch {
			case nested && i == 0:
				line = "- " + line
			case nested:
				line = "  " + line
			}
			out = append(out, line)
		}
	}
	return out
}

// formatPairs returns a line for each name and its value. A nested value is indented below its name.
func formatPairs(names []string, values []resp.Reply, rows []string) (out []string) {
	width := 0
	for _, name := range names[:min(len(names), len(values))] {
		width = max(width, utf8.RuneCountInString(name))
	}
	for i, value := range values {
		name := strconv.Itoa(i + 1) // a newer server may send extra fields, which are numbered
		if i < len(names) {
			name = names[i]
		}
		if value.Items == nil {
			out = append(out, name+strings.Repeat(" ", max(0, width-utf8.RuneCountInString(name)))+"  "+formatScalar(value))
			continue
		}
		out = append(out, name)
		for _, line := range Reply(value, nil, rows) {
			out = append(out, "  "+line)
		}
	}
	return out
}

// formatTable returns a header line with names, followed by one line for each row.
func formatTable(names []string, rows []resp.Reply) []string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	longest := 0
	for _, row := range rows {
		longest = max(longest, len(row.Items))
	}
	write := func(cells []string) { _, _ = w.Write([]byte(strings.Join(cells, "\t") + "\n")) }
	write(names[:min(longest, len(names))])
	for _, row := range rows {
		var cells []string
		for _, item := range row.Items {
			cells = append(cells, strings.Join(Reply(item, nil, nil), " "))
		}
		write(cells)
	}
	_ = w.Flush()
	return strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
}

// Report splits text that the server has formatted, such as INFO, into lines. Use Reply for user-supplied text,
// because it keeps each value on one line.
func Report(r resp.Reply) []string {
	if r.Kind != '$' || !strings.Contains(r.Text, "\n") {
		return Reply(r, nil, nil)
	}
	all := strings.Split(strings.TrimSuffix(strings.ReplaceAll(r.Text, "\r\n", "\n"), "\n"), "\n")
	for i, line := range all {
		if line != "" {
			all[i] = formatScalar(resp.Reply{Text: line})
		}
	}
	return all
}

// formatScalar formats a value on one line. Text with control or invisible characters is quoted and escaped.
func formatScalar(r resp.Reply) string {
	switch r.Kind {
	case '_':
		return "(nil)"
	case '-':
		return "(error) " + input.Printable(r.Text)
	case '*', '%':
		return "(empty)"
	}
	hidden := func(c rune) bool { return !strconv.IsPrint(c) }
	if r.Text == "" || !utf8.ValidString(r.Text) || strings.ContainsFunc(r.Text, hidden) {
		return strconv.Quote(r.Text)
	}
	return r.Text
}
