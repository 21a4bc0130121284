package rules

import (
	"cmp"
	"fmt"
	"log/slog"
	"regexp"

	"go.yaml.in/yaml/v3"
)

// maxLogged is the maximum number of warnings logged per load of a file.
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

// warnAt adds a warning at the position of n. The file still loads.
func (f *fileParser) warnAt(n *yaml.Node, format string, args ...any) {
	f.addWarning(Warning{f.name, n.Line, n.Column, fmt.Sprintf(format, args...)})
}

// addWarning adds a warning unless it is a duplicate, as happens when several aliases refer to one node.
func (f *fileParser) addWarning(w Warning) {
	if f.warned == nil {
		f.warned = map[Warning]bool{}
	}
	if !f.warned[w] && f.chargeMemory(warningBytes+int64(len(w.Text))) {
		f.warnings, f.warned[w] = append(f.warnings, w), true
	}
}

func logWarnings(log *slog.Logger, all []Warning) {
	for _, w := range all[:min(len(all), maxLogged)] {
		log.Warn("a configuration file is valid, but has a likely mistake", "file", w.File, "line", w.Line, "warning", w.Text)
	}
	if len(all) > maxLogged {
		log.Warn("more warnings are not logged: stint check lists them all", "count", len(all)-maxLogged)
	}
}

// lookalike matches characters that are common in pasted text but rare in requests: invisible characters, non-ASCII
// spaces, full-width ASCII and combining accents.
var lookalike = regexp.MustCompile(`[\p{Cc}\p{Cf}\x{A0}\x{2000}-\x{200A}\x{202F}\x{FF01}-\x{FF5E}\x{300}-\x{36F}]`)

// warnLookalikeChars warns about invisible or lookalike characters in a value that is compared byte for byte.
func (f *fileParser) warnLookalikeChars(n *yaml.Node) { f.warnLookalikeCharsIn(n, "") }

// warnLookalikeCharsIn is like warnLookalikeChars, but names the value as subject, unless that is empty.
func (f *fileParser) warnLookalikeCharsIn(n *yaml.Node, subject string) {
	if found := lookalike.FindString(n.Value); found != "" && n.Style&yaml.DoubleQuotedStyle == 0 {
		f.warnAt(n, "%s contains the invisible or lookalike character %U, which requests must match: type the value again, or put it into double quotes if that is meant", cmp.Or(subject, quote(n.Value)), []rune(found)[0])
	}
}
