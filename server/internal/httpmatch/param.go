package httpmatch

import (
	"regexp"
	"strings"
)

// Param locates the value of a named parameter in a path.
type Param struct {
	Name    string
	Segment int            // 1-based index of the path segment that is the whole value, or 0; unlike Regexp, it needs no allocation
	Regexp  *regexp.Regexp // if Segment is 0, the value is submatch number Group of this regexp
	Group   int
}

// ParamValue returns the value of a path parameter in the canonical form used in keys, or "" if the parameter is
// optional and missing. The request must match the selector. ok is false if backends may disagree about the value,
// as in QueryValue.
func (s *Selector) ParamValue(r *Request, name string) (value string, ok bool) {
	value, found := s.Match.paramValue(r, r.Path(), name)
	for _, other := range r.alternativePaths() {
		v, matches := s.Match.paramValue(r, other, name)
		v = r.decodeSlashes(v)
		switch {
		case !matches:
		case !found:
			value, found = v, true
		case !strings.HasPrefix(v, value) || (v != value && v[len(value)] != '/'): // v may extend value by whole segments: group%2Fproject is counted as group
			return "", false
		}
	}
	if i := strings.IndexByte(value, ';'); i > 0 { // r.Path reduces "a;b" to "a", so do the same for the encoded form "a%3Bb"
		value = value[:i]
	}
	return r.canonicalizeValue(value)
}

// paramValue returns the value of a parameter in a cleaned path. matches is false if the path does not match the
// condition.
func (c *Condition) paramValue(r *Request, path, name string) (value string, matches bool) {
	p := c.matchingPath(r, path)
	if p == nil {
		return "", false
	}
	for i := range p.Params {
		if p.Params[i].Name == name {
			return p.Params[i].valueInPath(path), true
		}
	}
	return "", true
}

func (p *Param) valueInPath(path string) string {
	if p.Segment > 0 {
		for range p.Segment {
			_, path, _ = strings.Cut(path, "/")
		}
		value, _, _ := strings.Cut(path, "/")
		return value
	}
	found := p.Regexp.FindStringSubmatch(path)
	if found == nil {
		found = p.Regexp.FindStringSubmatch(path + "/")
	}
	if found == nil {
		return ""
	}
	return strings.TrimSuffix(found[p.Group], "/")
}

// decodeSlashes decodes each %2f that alternativePaths left encoded.
func (r *Request) decodeSlashes(value string) string {
	begin := len(r.buf)
	for {
		before, after, found := strings.Cut(value, "%2f")
		r.buf = append(r.buf, before...)
		if !found {
			return r.bufStringFrom(begin)
		}
		r.buf, value = append(r.buf, '/'), after
	}
}
