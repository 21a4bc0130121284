package rules

import (
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/httpmatch"
)

// oracle is the released matcher for hosts, paths and headers. It runs each pattern's regular expression on each
// spelling of a request, and shares no code with httpmatch.
type oracle struct {
	host    string
	rawPath string
	paths   []string // the usual interpretation first
	header  map[string][]string
}

func newOracle(r *httpmatch.Request) *oracle {
	host := r.RawHost
	if colon := strings.LastIndexByte(host, ':'); colon > strings.LastIndexByte(host, ']') {
		host = host[:colon]
	}
	o := &oracle{host: strings.TrimSuffix(strings.ToLower(host), "."), rawPath: r.RawPath, header: r.Header}
	bare := "/" + strings.TrimPrefix(pathParameter.ReplaceAllString(r.RawPath, ";"), "/")
	decode := func(keepSlashes bool) string {
		var decoded string
		for part := range strings.SplitSeq(bare, ";") {
			decoded += decodeEscapes(part, keepSlashes)
		}
		return strings.ToLower(decoded)
	}
	split := decode(false)
	o.paths = []string{path.Clean(split)}
	raw := strings.ToLower(r.RawPath)
	if strings.Contains(raw, "%2f") || strings.Contains(raw, "%2e") || strings.Contains(raw, "/.") {
		whole := decode(true)
		o.paths = append(o.paths, path.Clean(whole), dropEmptySegments(split), dropEmptySegments(whole))
	}
	return o
}

var (
	pathParameter = regexp.MustCompile(`;[^/]*`)
	percentEscape = regexp.MustCompile(`%[[:xdigit:]]{2}`)
	plainHost     = regexp.MustCompile(`^(?:[\w.~-]*|\[[\w.~:\[\]-]*)$`)
	unplainRaw    = regexp.MustCompile(`//|/\.\.|/\.(?:/|$)`)
	unplainByte   = regexp.MustCompile(`[\x00-\x1f%;\\]`)
	unplainEscape = regexp.MustCompile(`[\w.~/?#-]`)
)

func decodeEscapes(raw string, keepSlashes bool) string {
	return percentEscape.ReplaceAllStringFunc(raw, func(escape string) string {
		decoded, _ := url.PathUnescape(escape)
		if keepSlashes && decoded == "/" {
			return escape
		}
		return decoded
	})
}

func dropEmptySegments(p string) string {
	return "/" + strings.Join(strings.FieldsFunc(p, func(c rune) bool { return c == '/' }), "/")
}

func (o *oracle) matches(c *httpmatch.Condition) bool {
	for _, h := range c.Headers {
		if !o.matchesAnyLine(h) {
			return false
		}
	}
	return o.matchesHost(c) && o.findPath(c) != ""
}

// findPath returns the first interpretation of the path that matches, or "".
func (o *oracle) findPath(c *httpmatch.Condition) string {
	for _, p := range o.paths {
		if oracleMatchesPath(c, p) {
			return p
		}
	}
	return ""
}

func (o *oracle) excludes(c *httpmatch.Condition) bool {
	for _, h := range c.Headers {
		lines := o.header[h.Name]
		if len(lines) != 1 || !oracleMatchesValue(h, lines[0], func(a, b string) bool { return a == b }) {
			return false
		}
	}
	if c.Hosts != nil && !(plainHost.MatchString(o.host) && o.matchesHost(c)) {
		return false
	}
	if c.Paths == nil {
		return true
	}
	bare := decodeEscapes(o.rawPath, false)
	escaped := decodeEscapes(strings.Join(percentEscape.FindAllString(o.rawPath, -1), ""), false)
	if !strings.HasPrefix(o.rawPath, "/") || unplainRaw.MatchString(o.rawPath) || unplainByte.MatchString(bare) || unplainEscape.MatchString(escaped) {
		return false
	}
	if bare != "/" {
		bare = strings.TrimSuffix(bare, "/")
	}
	return oracleMatchesPath(c, bare)
}

func (o *oracle) matchesHost(c *httpmatch.Condition) bool {
	return c.Hosts == nil || slices.ContainsFunc(c.Hosts, func(p httpmatch.Pattern) bool {
		return oracleMatchesGlob(p.Glob, o.host) || (p.Regexp != nil && p.Regexp.MatchString(o.host))
	})
}

func (o *oracle) matchesAnyLine(h httpmatch.Header) bool {
	matchesLoosely := func(value string) bool {
		bare, _, found := strings.Cut(value, ";")
		return oracleMatchesValue(h, value, strings.EqualFold) || (found && oracleMatchesValue(h, strings.TrimRight(bare, " \t"), strings.EqualFold))
	}
	for _, line := range o.header[h.Name] {
		if matchesLoosely(line) {
			return true
		}
		if !strings.Contains(line, ",") {
			continue
		}
		for element := range strings.SplitSeq(line, ",") {
			if matchesLoosely(strings.Trim(element, " \t")) {
				return true
			}
		}
	}
	return false
}

func oracleMatchesValue(h httpmatch.Header, value string, equal func(a, b string) bool) bool {
	return h.Values == nil || slices.ContainsFunc(h.Values, func(p httpmatch.Pattern) bool {
		return (p.Regexp == nil && equal(p.Glob, value)) || (p.Regexp != nil && p.Regexp.MatchString(value))
	})
}

func oracleMatchesPath(c *httpmatch.Condition, path string) bool {
	withSlash := strings.TrimSuffix(path, "/") + "/"
	return c.Paths == nil || slices.ContainsFunc(c.Paths, func(p httpmatch.Path) bool {
		parent, isPrefix := strings.CutSuffix(p.Glob, "/*")
		byGlob := oracleMatchesGlob(p.Glob, path) || (isPrefix && oracleMatchesGlob(parent, path))
		return byGlob || (p.Regexp != nil && (p.Regexp.MatchString(path) || p.Regexp.MatchString(withSlash)))
	})
}

func oracleMatchesGlob(pattern, s string) bool {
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
