package control

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
)

// checkNotTruncated looks for half-written files that happen to parse. For example, "limit: 10" may be the
// beginning of "limit: 1000". old is the document in force, or nil.
//
// Truncation within a line is an error, because asking for confirmation would not stop a script. Missing last lines
// can be a deliberate edit, so they only require confirmation.
func (p *plan) checkNotTruncated(old, next *revision.Document) error {
	var before []revision.File
	if old != nil {
		before = old.Files
		if old.Digest == next.Digest {
			return nil
		}
	}
	for _, f := range next.Files {
		switch cut := detectTruncation(before, f.Text); {
		case cut == watch.WithinLine:
			return fmt.Errorf("%s looks half-written: it is the file in force, cut off within a line. If it is complete, end it with a newline", f.Name)
		case cut == watch.NoNewline && mayEndMidLine(f.Text):
			return fmt.Errorf("%s looks half-written: unlike the file in force, it does not end with a newline. If it is complete, add one", f.Name)
		case cut == watch.LastLines:
			p.Cut = true
			p.Warnings = append(p.Warnings, f.Name+" may be half-written: it is the file in force without its last lines")
		case mayEndMidLine(f.Text):
			p.Warnings = append(p.Warnings, f.Name+" may be half-written: it does not end with a newline")
		}
	}
	return nil
}

// activeDocument returns the unparsed document of kind k that is in force, or nil. If no revision manages the kind,
// that document is this node's local file.
func (c *Controller) activeDocument(k revision.Kind, s *revision.State) *revision.Document {
	if ref := s.Current.Documents[k]; ref.ID != "" {
		files, _ := revision.Unpack(s.Packed(k, ref)) // ignore the error: a corrupt document must not block the change that repairs it
		return &revision.Document{Kind: k, Files: files, Digest: ref.Digest}
	}
	for _, f := range c.o.Files {
		if own, _ := f.Loaded(); f.Kind == k && own != nil && !s.Manages(k) {
			return own.Document
		}
	}
	return nil
}

// detectTruncation reports how text appears to be truncated, compared with the old files. If text is a prefix of an
// old file, only that file is compared; otherwise all of them are. Files cannot be paired by name, because names
// depend on the operator's working directory.
func detectTruncation(before []revision.File, text []byte) (cut watch.Cut) {
	for _, f := range before {
		if bytes.Equal(bytes.TrimSpace(f.Text), bytes.TrimSpace(text)) {
			return watch.NotCut
		}
	}
	for i, f := range before {
		switch c := watch.CutOf(f.Text, text); {
		case bytes.HasPrefix(f.Text, text):
			return c
		case i == 0 || c == watch.NotCut:
			cut = c
		}
	}
	return cut
}

// flowCollectionEnd matches a line that closes a YAML flow collection ({...} or [...]). A file truncated inside
// such a collection would not parse.
var flowCollectionEnd = regexp.MustCompile(`^\s*(- +)*([^\s#]+: +)?[{\[][^#]*[}\]]\s*$|^[\s}\]]*[}\]]\s*$`)

// mayEndMidLine reports whether the last line of a valid file could be the beginning of a longer line.
func mayEndMidLine(text []byte) bool {
	last := text[bytes.LastIndexAny(text, "\r\n")+1:]
	return len(last) > 0 && !flowCollectionEnd.Match(last) && !json.Valid(text)
}
