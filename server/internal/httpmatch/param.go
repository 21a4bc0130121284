package httpmatch

import (
	"regexp"
	"strings"
)

// Param says where a path has the value of a parameter.
type Param struct {
	Name    string
	Segment int            // counted from 1, if it is always this whole segment; that spares Regexp's allocation
	Regexp  *regexp.Regexp // otherwise the value is its Group
	Group   int
}

// ParamValue returns the value of a path parameter as keys spell it, or "" if it is optional and missing. The
// request must match. ok is as for QueryValue.
func (s *Selector) ParamValue(r *Request, name string) (value string, ok bool) {
	value, found := s.Match.paramValue(r, r.Path(), name)
	for _, other := range r.alternativePaths() {
		v, matches := s.Match.paramValue(r, other, name)
		v = r.decodeSlashes(v)
		switch {
		case !matches:
		case !found:
			value, found = v, true
		case !strings.HasPrefix(v, value) || (v != value && v[len(value)] != '/'): // group%2Fproject may be counted as group
			return "", false
		}
	}
	if i := strings.IndexByte(value, ';'); i > 0 { // a%3Bb is another spelling of a;b, which Path has cut
		value = value[:i]
	}
	return r.canonicalizeValue(value)
}

// paramValue returns the value of a parameter in a cleaned path, if that matches.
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

// decodeSlashes decodes the %2f that alternativePaths has kept.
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
