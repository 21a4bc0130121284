package watch

import (
	"bytes"
	"fmt"

	"github.com/stint-dev/stint/server/internal/input"
)

// checkSafeToLoad returns why the watcher must not load s in place of good, or nil. Files that are missing, empty or invalid
// are for Load to reject. This is about those that would block it, and those that are valid only because their writer
// has stalled or died at an unlucky place.
func (s snapshot) checkSafeToLoad(good snapshot, reloadRequested bool) error {
	before := good.byPath()
	for _, e := range s {
		if e.err == errNotRegular {
			return fmt.Errorf("%s: %w", e.path, e.err)
		}
		if reloadRequested {
			continue
		}
		if reason := describeTruncation(input.Text(before[e.path].data), input.Text(e.data), e.replaced); reason != "" {
			return fmt.Errorf("%s looks half-written: %s", e.path, reason)
		}
	}
	return nil
}

// Cut is a sign of an unfinished write. An intended edit can show the same signs.
type Cut int

// The signs.
const (
	NotCut     Cut = iota
	WithinLine     // the text is the previous one, cut off within a line
	LastLines      // it is the previous one without its last lines
	NoNewline      // it is another one, and no longer ends with a newline
)

// CutOf compares a text with the one that it replaces.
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
	case !isPrefix && endsWithCompleteLine(old) && !endsWithCompleteLine(now):
		return NoNewline
	}
	return NotCut
}

// describeTruncation returns the sign of an unfinished write and the way out, or "". Refusing an intended edit raises an alert,
// while accepting a fragment would drop limits without one.
func describeTruncation(old, now []byte, replaced bool) string {
	switch cut := CutOf(old, now); {
	case cut == WithinLine:
		return "it is the previous content, cut off within a line. If it is complete, end it with a newline"
	case replaced:
	case cut == LastLines:
		return "it is the previous content without its last lines. If it is complete, rename a copy over it, or end it with a comment"
	case cut == NoNewline:
		return "it no longer ends with a newline. If it is complete, add one"
	}
	return ""
}

// endsWithCompleteLine also accepts the end of a PEM block, which needs no newline to be complete.
func endsWithCompleteLine(text []byte) bool {
	last := text[bytes.LastIndexAny(text, "\r\n")+1:]
	return len(last) == 0 || (bytes.HasPrefix(last, []byte("-----END ")) && bytes.HasSuffix(last, []byte("-----")))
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
