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
	value, found := s.Match.param(r, r.Path(), name)
	for _, other := range r.otherPaths() {
		v, matches := s.Match.param(r, other, name)
		v = r.withSlashes(v)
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
	return r.canonical(value)
}

// param returns the value of a parameter in a cleaned path, if that matches.
func (c *Condition) param(r *Request, bare, name string) (value string, matches bool) {
	p := c.path(r, bare)
	if p == nil {
		return "", false
	}
	for i := range p.Params {
		if p.Params[i].Name == name {
			return p.Params[i].in(bare), true
		}
	}
	return "", true
}

func (p *Param) in(bare string) string {
	if p.Segment > 0 {
		for range p.Segment {
			_, bare, _ = strings.Cut(bare, "/")
		}
		value, _, _ := strings.Cut(bare, "/")
		return value
	}
	found := p.Regexp.FindStringSubmatch(bare)
	if found == nil {
		found = p.Regexp.FindStringSubmatch(bare + "/")
	}
	if found == nil {
		return ""
	}
	return strings.TrimSuffix(found[p.Group], "/")
}

// withSlashes decodes the %2f that otherPaths has kept.
func (r *Request) withSlashes(value string) string {
	begin := len(r.text)
	for {
		before, after, found := strings.Cut(value, "%2f")
		r.text = append(r.text, before...)
		if !found {
			return r.since(begin)
		}
		r.text, value = append(r.text, '/'), after
	}
}
