package watch

import (
	"bytes"
	"fmt"

	"github.com/stint-dev/stint/server/input"
)

// checkRegular returns an error if a file is not regular, because it would block the watcher's call of Load.
func (s snapshot) checkRegular() error {
	for _, e := range s {
		if e.err == errNotRegular {
			return fmt.Errorf("%s: %w", e.path, e.err)
		}
	}
	return nil
}

// checkComplete returns an error if a file looks half-written, compared with the last snapshot that loaded
// successfully. The partial output of a stalled or dead writer may still parse. Rejecting a deliberate edit raises
// an alert, while accepting a fragment would silently drop limits. Missing, empty and invalid files are left for
// Load to reject.
func (s snapshot) checkComplete(good snapshot) error {
	before := good.byPath()
	for _, e := range s {
		old, _ := input.Text(e.path, before[e.path].data)
		now, _ := input.Text(e.path, e.data) // nil after an error, which Load reports
		cut := CutOf(old, now)
		finished := e.replaced && cut != WithinLine // a writer renames a file only after it has written all of it
		if cut != NotCut && !finished {
			return cut.Err(e.path)
		}
	}
	return nil
}

// Cut is a kind of apparent truncation, which suggests an unfinished write. A deliberate edit can look the same.
type Cut int

// The kinds of truncation.
const (
	NotCut     Cut = iota
	WithinLine     // the old text, cut off within a line
	LastLines      // the old text without its last lines
	NoNewline      // a different text that, unlike the old text, does not end with a newline
)

// CutOf reports how the new text appears to be truncated, compared with the old text. It is the one test for
// half-written files, whatever their kind, and whether they are reloaded or applied.
func CutOf(old, now []byte) Cut {
	if len(old) == 0 || len(now) == 0 {
		return NotCut
	}
	lost, isPrefix := bytes.CutPrefix(old, now)
	switch {
	case isPrefix && len(bytes.TrimSpace(lost)) == 0:
	case isPrefix && !endsWithCompleteLine(now) && lost[0] != '\n' && lost[0] != '\r':
		return WithinLine
	case isPrefix && !hasOnlyComments(lost):
		return LastLines
	case !isPrefix && endsWithCompleteLine(old) && !endsWithCompleteLine(now) && !endsWithBracket(now):
		return NoNewline
	}
	return NotCut
}

// Err returns an error that says why the named file looks half-written, and how to show that it is complete. It
// returns nil for NotCut.
func (c Cut) Err(name string) error {
	if c == NotCut {
		return nil
	}
	return fmt.Errorf("%s looks half-written: %s", name, cutReasons[c])
}

var cutReasons = map[Cut]string{
	WithinLine: "it is the previous content, cut off within a line. If it is complete, end it with a newline",
	LastLines:  "it is the previous content without its last lines. If it is complete, rename a copy over it, or end it with a comment",
	NoNewline:  "it does not end with a newline. If it is complete, add one",
}

// endsWithCompleteLine reports whether text ends with a line break or with the END line of a PEM block, which needs
// no newline to be complete.
func endsWithCompleteLine(text []byte) bool {
	last := text[bytes.LastIndexAny(text, "\r\n")+1:]
	return len(last) == 0 || (bytes.HasPrefix(last, []byte("-----END ")) && bytes.HasSuffix(last, []byte("-----")))
}

// endsWithBracket reports whether text ends as JSON or a YAML flow collection does. Programs write those without a
// final newline, and a text that is cut off inside one does not parse.
func endsWithBracket(text []byte) bool {
	text = bytes.TrimSpace(text)
	return bytes.HasSuffix(text, []byte("}")) || bytes.HasSuffix(text, []byte("]"))
}

func hasOnlyComments(text []byte) bool {
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		if len(line) > 0 && line[0] != '#' {
			return false
		}
	}
	return true
}
