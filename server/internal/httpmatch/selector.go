package httpmatch

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// Selector says which requests a rule is for.
type Selector struct {
	Match  Condition
	Except []Condition
}

// Condition is a test on a request. The request must match all of Headers, and at least one element of every other
// non-empty list.
type Condition struct {
	Methods  []string // in upper case; GET includes HEAD
	Hosts    []Pattern
	Paths    []Path
	Headers  []Header
	Networks []netip.Prefix
}

// Pattern matches a string if either Glob or Regexp matches it.
type Pattern struct {
	Glob   string // * is any text
	Regexp *regexp.Regexp

	wildcard *wildcard // see SetRegexp; a pointer, so that patterns are comparable
}

// Path is a pattern for paths. Glob has no trailing slash, unless it is "/". It is in lower case, except in an
// exclusion.
type Path struct {
	Pattern
	Params []Param // the path parameters used in the rule's key
}

// Header is a header that the request must have.
type Header struct {
	Name   string    // in canonical header form
	Values []Pattern // nil matches any value; each pattern has a Regexp unless its Glob is a literal
}

// Matches reports whether the request satisfies Match under any interpretation that a backend might use.
func (s *Selector) Matches(r *Request) bool {
	c := &s.Match
	if (c.Methods != nil && !c.hasMethod(r.upperMethod())) ||
		(c.Hosts != nil && !c.hasHost(r)) || (c.Networks != nil && !slices.ContainsFunc(c.Networks, func(n netip.Prefix) bool { return caller.In(n, r.Client) })) {
		return false
	}
	for i := range c.Headers {
		if !c.Headers[i].matchesLoosely(r) {
			return false
		}
	}
	return c.Paths == nil || s.Path(r) != ""
}

// Path returns the first interpretation of the request's path that satisfies s.Match, or "". Keys use this result,
// because other interpretations may keep text that the backend drops. For example, r.Path turns /a/x%2Fy/../b into
// /a/x/b, so a caller could get a new key by varying x.
func (s *Selector) Path(r *Request) string {
	c := &s.Match
	if c.Paths == nil || c.matchingPath(r, r.Path()) != nil {
		return r.Path()
	}
	for _, other := range r.alternativePaths() {
		if c.matchingPath(r, other) != nil {
			return other
		}
	}
	return ""
}

// Excludes reports whether the request satisfies a condition in s.Except under every interpretation that a backend
// might use.
func (s *Selector) Excludes(r *Request) bool {
	for i := range s.Except {
		if s.Except[i].excludes(r) {
			return true
		}
	}
	return false
}

// NamesInExclusion reports whether one of the exclusions lists a network that contains a.
func (s *Selector) NamesInExclusion(a netip.Addr) bool {
	for i := range s.Except {
		if s.Except[i].hasAddress(a) {
			return true
		}
	}
	return false
}

func (c *Condition) excludes(r *Request) bool {
	if c.requiredFacts()&^r.Known != 0 || !c.hasMethod(r.Method) ||
		(c.Hosts != nil && !(r.hasPlainHost() && c.hasHost(r))) || (c.Networks != nil && !c.hasAddress(r.Client)) {
		return false
	}
	for i := range c.Headers {
		if !c.Headers[i].matchesStrictly(r) {
			return false
		}
	}
	if c.Paths == nil {
		return true
	}
	path, ok := r.plainPath()
	return ok && c.matchingPath(r, path) != nil
}

// Needs returns the parts of a request that the selector looks at.
func (s *Selector) Needs() Facts {
	all := s.Match.requiredFacts()
	for i := range s.Except {
		all |= s.Except[i].requiredFacts()
	}
	return all
}

func (c *Condition) requiredFacts() (all Facts) {
	if c.Methods != nil {
		all |= Method
	}
	if c.Hosts != nil {
		all |= Host
	}
	if c.Paths != nil {
		all |= URI
	}
	if c.Networks != nil {
		all |= Client
	}
	return all
}

func (c *Condition) hasHost(r *Request) bool {
	host := r.Host()
	for i := range c.Hosts {
		p := &c.Hosts[i]
		if matchGlob(p.Glob, host) || (p.Regexp != nil && r.matchRegexp(r.findSubject(wholeValue, host), p)) {
			return true
		}
	}
	return false
}

func (c *Condition) hasAddress(a netip.Addr) bool {
	return slices.ContainsFunc(c.Networks, func(n netip.Prefix) bool { return n.Contains(a) })
}

// matchingPath returns the first pattern that matches path, with or without a trailing slash, or nil.
func (c *Condition) matchingPath(r *Request, path string) *Path {
	for i := range c.Paths {
		p := &c.Paths[i]
		if p.matchesGlob(path) || (p.Regexp != nil && r.matchRegexp(r.findSubject(cleanedPath, path), &p.Pattern)) {
			return p
		}
	}
	return nil
}

// matchesGlob reports whether Glob matches path. The glob /v1/* also matches /v1.
func (p *Path) matchesGlob(path string) bool {
	return matchGlob(p.Glob, path) || (strings.HasSuffix(p.Glob, "/*") && matchGlob(p.Glob[:len(p.Glob)-2], path))
}

// matchGlob reports whether s matches a pattern, in which * means any characters.
func matchGlob(pattern, s string) bool {
	if pattern != "" && s != "" {
		last := pattern[len(pattern)-1]
		if last != '*' && last != s[len(s)-1] { // a shortcut: most routes differ at their ends
			return false
		}
	}
	begin, rest, found := strings.Cut(pattern, "*")
	s, ok := strings.CutPrefix(s, begin)
	for found && ok {
		var part string
		part, rest, found = strings.Cut(rest, "*")
		if !found {
			return strings.HasSuffix(s, part)
		}
		_, s, ok = strings.Cut(s, part)
	}
	return ok && s == ""
}

// matchesLoosely reports whether any value that a backend may read from the header matches, ignoring case.
func (h *Header) matchesLoosely(r *Request) bool {
	if h.Values == nil {
		return len(r.Header[h.Name]) > 0 || h.Name == "Host" // net/http removes Host from the headers
	}
	s := r.findSubject(headerName, h.Name)
	if s == nil {
		return false
	}
	for i := range h.Values {
		p := &h.Values[i]
		if (p.Regexp == nil && r.matchLiteral(s, p.Glob)) || (p.Regexp != nil && r.matchRegexp(s, p)) {
			return true
		}
	}
	return false
}

// matchesStrictly reports whether the header has exactly one line and that line matches. A second line may have
// been injected by the caller.
func (h *Header) matchesStrictly(r *Request) bool {
	lines := r.Header[h.Name]
	if len(lines) != 1 {
		return false
	}
	for i := range h.Values {
		p := &h.Values[i]
		if (p.Regexp == nil && p.Glob == lines[0]) || (p.Regexp != nil && r.matchRegexp(r.findSubject(wholeValue, lines[0]), p)) {
			return true
		}
	}
	return h.Values == nil
}

// hasPlainHost returns isPlainHost(r.Host()), which it computes once.
func (r *Request) hasPlainHost() bool {
	if !r.plainHostReady {
		r.plainHostReady = true
		r.plainHost = isPlainHost(r.Host())
	}
	return r.plainHost
}

// plainPath returns the path that exclusions are compared with: decoded, and without a trailing slash. ok is false
// if backends may route the path differently.
func (r *Request) plainPath() (path string, ok bool) {
	if !r.barePathReady {
		r.barePathReady = true
		if isPlainPath(r.RawPath) {
			r.barePath = cmp.Or(strings.TrimSuffix(r.percentDecode(r.RawPath), "/"), "/")
		}
	}
	return r.barePath, r.barePath != ""
}

// isPlainHost reports whether host is a single name or address, rather than a list or URL that merely ends in a
// host name.
func isPlainHost(host string) bool {
	return !strings.ContainsFunc(host, func(c rune) bool {
		return c > '~' || (!isUnreserved(byte(c)) && (host[0] != '[' || !strings.ContainsRune("[:]", c)))
	})
}

// isPlainPath reports whether all backends route a path the same way. For example, some backends route
// /search/../health to /health and others to /search.
func isPlainPath(raw string) bool {
	if !strings.HasPrefix(raw, "/") || strings.Contains(raw, "//") {
		return false
	}
	for segment := range strings.SplitSeq(raw, "/") {
		if strings.HasPrefix(segment, "..") || segment == "." {
			return false
		}
	}
	for raw != "" {
		c, size := unescapeFirstByte(raw)
		if c < ' ' || strings.IndexByte(`%;\`, c) >= 0 || (size > 1 && (isUnreserved(c) || strings.IndexByte("/?#", c) >= 0)) {
			return false
		}
		raw = raw[size:]
	}
	return true
}

// isUnreserved reports whether a byte needs no escape anywhere in a URI.
func isUnreserved(c byte) bool {
	return c|0x20-'a' < 26 || c-'0' < 10 || c == '-' || c == '.' || c == '_' || c == '~'
}
