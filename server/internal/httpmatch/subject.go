package httpmatch

import (
	"slices"
	"strings"
)

// subject is a part of a request that patterns are compared with. A pattern matches a subject if it matches one of
// the subject's values. Each subject is built once per request, however many rules use it.
type subject struct {
	kind   subjectKind
	source string
	values []string

	// These are built on first use.
	index positionIndex
	pairs pairSet
}

// subjectKind says how the values of a subject follow from its source.
type subjectKind uint8

const (
	wholeValue  subjectKind = iota // the source is the only value
	cleanedPath                    // the source, without and with a trailing slash
	headerName                     // the values of the named header, as appendHeaderValues returns them
)

// subjectCache holds the subjects of a request, and their backing memory.
type subjectCache struct {
	subjects []subject
	values   []string
	blocks   []block
	scratch  []uint64 // for matchSteps
}

// The largest capacities that a subjectCache keeps. They suffice for a header of 4 KiB with any content.
const (
	maxRetainedValues = 8 << 10 // 128 KiB
	maxRetainedBlocks = 512     // 140 KiB
)

// reset drops the references to the request, and keeps the memory for reuse.
func (c *subjectCache) reset() {
	if cap(c.values) > maxRetainedValues || cap(c.blocks) > maxRetainedBlocks {
		*c = subjectCache{}
		return
	}
	clear(c.subjects)
	clear(c.values)
	c.subjects, c.values, c.blocks = c.subjects[:0], c.values[:0], c.blocks[:0]
}

// findSubject returns a subject, which it builds on first use, or nil for a missing header. The result is valid until
// the next call.
func (r *Request) findSubject(kind subjectKind, source string) *subject {
	c := &r.cache
	for i := range c.subjects {
		if s := &c.subjects[i]; s.kind == kind && s.source == source {
			return s
		}
	}
	begin := len(c.values)
	switch kind {
	case wholeValue:
		c.values = append(c.values, source)
	case cleanedPath:
		c.values = append(c.values, source, r.withTrailingSlash(source))
	case headerName:
		c.values = appendHeaderValues(c.values, r.Header[source])
	}
	if len(c.values) == begin {
		return nil
	}
	c.subjects = append(c.subjects, subject{kind: kind, source: source, values: c.values[begin:]})
	return &c.subjects[len(c.subjects)-1]
}

// appendHeaderValues appends each line of a header, and each comma-separated element of a line, because proxies join
// repeated headers with commas.
func appendHeaderValues(to, lines []string) []string {
	for _, line := range lines {
		to = appendBareAndWhole(to, line)
		if !strings.Contains(line, ",") {
			continue
		}
		for element := range strings.SplitSeq(line, ",") {
			to = appendBareAndWhole(to, trimBlanksRight(trimBlanksLeft(element)))
		}
	}
	return to
}

// appendBareAndWhole appends a value without and with its ;parameters. In this order, the two share their positions
// in the index.
func appendBareAndWhole(to []string, value string) []string {
	if bare, _, ok := strings.Cut(value, ";"); ok {
		to = append(to, trimBlanksRight(bare))
	}
	return append(to, value)
}

func trimBlanksLeft(s string) string {
	for s != "" && isBlank(s[0]) {
		s = s[1:]
	}
	return s
}

func trimBlanksRight(s string) string {
	for s != "" && isBlank(s[len(s)-1]) {
		s = s[:len(s)-1]
	}
	return s
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

// fewValues is the number of values up to which comparing a literal with each value is faster than using the index.
const fewValues = 8

// matchWildcard reports whether w matches a value of s.
func (c *subjectCache) matchWildcard(s *subject, w *wildcard) bool {
	if s.index == nil {
		ruledOut := len(s.values) <= fewValues && !slices.ContainsFunc(s.values, w.mayMatchStart)
		if ruledOut {
			return false
		}
		c.buildIndex(s)
	}
	return w.pairs&^s.pairs == 0 && s.index.matchSteps(w.steps, c.scratch[:cap(c.scratch)])
}

// buildIndex indexes the values of s, and reserves the scratch space for matching them.
func (c *subjectCache) buildIndex(s *subject) {
	begin := len(c.blocks)
	c.blocks, s.pairs = appendIndex(c.blocks, s.values)
	s.index = c.blocks[begin:]
	c.scratch = slices.Grow(c.scratch, s.index.scratchWords())
}

// matchRegexp reports whether p.Regexp, which must not be nil, matches a value of s.
func (r *Request) matchRegexp(s *subject, p *Pattern) bool {
	if w := p.wildcard; w != nil {
		matched := r.cache.matchWildcard(s, w)
		if !matched || w.exact {
			return matched
		}
	}
	return slices.ContainsFunc(s.values, p.Regexp.MatchString)
}

// matchLiteral reports whether a value of s equals literal, ignoring case.
func (r *Request) matchLiteral(s *subject, literal string) bool {
	if len(s.values) > fewValues && literal != "" {
		begin := len(r.buf)
		buf, exact := appendSymbols(r.buf, literal, true)
		r.buf = buf[:begin] // release the space; otherwise buf would hold the literals of all rules
		matched := r.cache.matchWildcard(s, &wildcard{steps: []step{{literal: buf[begin:]}}})
		if !matched || exact {
			return matched
		}
	}
	return slices.ContainsFunc(s.values, func(value string) bool { return strings.EqualFold(literal, value) })
}
