package httpmatch

import (
	"strings"

	"github.com/stint-dev/stint/engine/caller"
)

// EachCookie calls visit with each value that some backend may read for a cookie, in the form that keys use, until
// visit returns false. Values may be empty, and may repeat.
func (r *Request) EachCookie(name string, hashed bool, visit func(value string) bool) {
	lines := r.Header["Cookie"]
	pythonMayDiffer := false
	for got, sent := range caller.Cookies(lines) {
		pythonMayDiffer = pythonMayDiffer || mayDifferInPython(got, sent, name)
		if got != name && !mayAliasCookie(got, name) {
			continue
		}
		if !r.visitCookie(sent, hashed, visit) {
			return
		}
		// After an opening quote, npm's cookie 0.6 takes any last byte for the closing one, even one that was
		// trimmed here as white space.
		unclosed := len(sent) > 1 && sent[0] == '"' && !strings.Contains(sent[1:], `"`)
		if !unclosed {
			continue
		}
		if !r.visitCookie(sent[1:len(sent)-1], hashed, visit) || !r.visitCookie(sent[1:], hashed, visit) {
			return
		}
	}
	if !pythonMayDiffer {
		return
	}
	for _, line := range lines {
		if !r.visitCookie(readPythonCookie(line, name), hashed, visit) {
			return
		}
	}
	if len(lines) == 1 {
		return
	}
	for _, separator := range [...]string{"; ", ","} { // servers join the lines with either
		begin := len(r.buf)
		r.buf = append(r.buf, lines[0]...)
		for _, line := range lines[1:] {
			r.buf = append(append(r.buf, separator...), line...)
		}
		value := readPythonCookie(r.bufStringFrom(begin), name)
		r.buf = append(r.buf[:begin], value...) // otherwise buf would hold the header once for each rule
		if !r.visitCookie(r.bufStringFrom(begin), hashed, visit) {
			return
		}
	}
}

// visitCookie calls visit with a value in the form that keys use, and returns its result.
//
// A key that is not hashed has the value as it was sent, because applications share its counter. A value with
// needless escapes is then visited a second time without them, so that it cannot evade that counter.
func (r *Request) visitCookie(sent string, hashed bool, visit func(value string) bool) bool {
	value, quoted := caller.Unquote(sent)
	begin := len(r.buf)
	switch {
	case hashed:
		r.buf = caller.AppendCookie(r.buf, value)
		value = r.bufStringFrom(begin)
	case quoted || strings.Contains(value, "%"):
		if !visit(value) {
			return false
		}
		r.buf = caller.AppendPlainCookie(r.buf, value, quoted)
		value = r.bufStringFrom(begin)
	}
	return visit(value)
}

// mayAliasCookie reports whether some backends treat the cookie names got and name as the same, as they do with query
// parameters. The first byte rules out most of a request's cookies cheaply.
func mayAliasCookie(got, name string) bool {
	if len(got) < len(name) {
		return false
	}
	first := lowerByte(got[0])
	isOtherLetter := first-'a' < 26 && first != lowerByte(name[0])
	return !isOtherLetter && mayAliasParam(got, name)
}
