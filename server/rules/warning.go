package rules

import (
	"fmt"
	"log/slog"

	"go.yaml.in/yaml/v3"
)

// maxLogged is the number of warnings that one load of a file logs.
const maxLogged = 20

// Warning reports something in a file that loads, but probably does not do what its author meant.
type Warning struct {
	File         string
	Line, Column int // counted from 1
	Text         string
}

// String returns the warning in the form of an error: file:line:column: text.
func (w Warning) String() string {
	return fmt.Sprintf("%s:%d:%d: %s", w.File, w.Line, w.Column, w.Text)
}

// warn adds a warning at the position of n. The file still loads.
func (f *file) warn(n *yaml.Node, format string, args ...any) {
	f.add(Warning{f.name, n.Line, n.Column, fmt.Sprintf(format, args...)})
}

// add adds a warning once, however many aliases lead to its place.
func (f *file) add(w Warning) {
	if f.warned == nil {
		f.warned = map[Warning]bool{}
	}
	if !f.warned[w] {
		f.warnings, f.warned[w] = append(f.warnings, w), true
	}
}

func logWarnings(log *slog.Logger, all []Warning) {
	for _, w := range all[:min(len(all), maxLogged)] {
		log.Warn("a file may not do what was meant", "file", w.File, "line", w.Line, "warning", w.Text)
	}
	if len(all) > maxLogged {
		log.Warn("more warnings are not logged: stint check lists them all", "count", len(all)-maxLogged)
	}
}
