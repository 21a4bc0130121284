package control

import (
	"bytes"

	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/internal/watch"
	"github.com/stint-dev/stint/server/rules"
)

// checkNotTruncated looks for half-written files that happen to parse. For example, "limit: 10" may be the
// beginning of "limit: 1000". old is the document in force, or nil.
//
// Truncation within a line is an error, because asking for confirmation would not stop a script. Missing last lines
// can be a deliberate edit, so they only require confirmation.
func (p *plan) checkNotTruncated(old, next *revision.Document) error {
	if old == nil {
		p.warnOfCutLastLines(next.Files)
		return nil
	}
	if old.Digest == next.Digest {
		return nil
	}
	for _, f := range next.Files {
		switch cut := compareWithOldFiles(old.Files, f.Text); cut {
		case watch.NotCut:
		case watch.LastLines:
			p.Cut = true
			p.Warnings = append(p.Warnings, f.Name+" may be half-written: it is the file in force without its last lines")
		default:
			return cut.Err(f.Name)
		}
	}
	return nil
}

// warnOfCutLastLines only warns, because files without a predecessor may never have had a final newline.
func (p *plan) warnOfCutLastLines(files []revision.File) {
	for _, f := range files {
		if rules.CheckLastLine(f.Name, f.Text) != nil {
			p.Warnings = append(p.Warnings, f.Name+" may be half-written: it does not end with a newline")
		}
	}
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

// compareWithOldFiles returns watch.CutOf for text and its predecessor among the old files. If text is a prefix of
// an old file, only that file is compared; otherwise all of them are. Files cannot be paired by name, because names
// depend on the operator's working directory.
func compareWithOldFiles(before []revision.File, text []byte) (cut watch.Cut) {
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
