package watch

import (
	"bytes"
	"fmt"

	"github.com/stint-dev/stint/server/internal/input"
)

// checkSafeToLoad returns an error if the watcher must not load s. good is the last snapshot that loaded
// successfully. Non-regular files are rejected, because they would block Load. Files that look half-written are
// rejected unless reloadRequested is set, because the partial output of a stalled or dead writer may still parse.
// Missing, empty and invalid files are left for Load to reject.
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

// Cut is a kind of apparent truncation, which suggests an unfinished write. A deliberate edit can look the same.
type Cut int

// The kinds of truncation.
const (
	NotCut     Cut = iota
	WithinLine     // the old text, cut off within a line
	LastLines      // the old text without its last lines
	NoNewline      // a different text that, unlike the old text, does not end with a newline
)

// CutOf reports how the new text appears to be truncated, compared with the old text.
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

// describeTruncation says why the new text looks half-written and how to fix that, or returns "". It errs on the
// side of rejection: rejecting a deliberate edit raises an alert, while accepting a fragment would silently drop
// limits.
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

// endsWithCompleteLine reports whether text ends with a line break or with the END line of a PEM block, which needs
// no newline to be complete.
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
