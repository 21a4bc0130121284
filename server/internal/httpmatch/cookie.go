package httpmatch

import (
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// EachCookie calls visit with each value that some backend may read for a cookie, in the form that keys use, until
// visit returns false. Values may be empty, and may repeat.
//
// A key that is not hashed has the value as it was sent, because applications and older nodes share its counter. A
// value with needless escapes is then visited a second time without them, so that it cannot evade that counter.
func (r *Request) EachCookie(name string, hashed bool, visit func(value string) bool) {
	for got, sent := range caller.Cookies(r.Header["Cookie"]) {
		if got != name && !mayAliasCookie(got, name) {
			continue
		}
		value, quoted := caller.Unquote(sent)
		begin := len(r.buf)
		switch {
		case hashed:
			r.buf = rulekey.AppendCookie(r.buf, value)
			value = r.bufStringFrom(begin)
		case quoted || strings.Contains(value, "%"):
			if !visit(value) {
				return
			}
			r.buf = rulekey.AppendPlainCookie(r.buf, value, quoted)
			value = r.bufStringFrom(begin)
		}
		if !visit(value) {
			return
		}
	}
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
