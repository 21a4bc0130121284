package httpmatch

import (
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// EachCookie calls visit with each value that some backend may read for a cookie, in the form that keys use, until
// visit returns false. Values may be empty, and may repeat. Backends treat cookie names like those of query
// parameters: see mayAliasParam.
//
// A key that is not hashed has the value as it was sent, because applications and older nodes share its counter. A
// value with needless escapes is then visited a second time without them, so that it cannot evade that counter.
func (r *Request) EachCookie(name string, hashed bool, visit func(value string) bool) {
	for got, sent := range caller.Cookies(r.Header["Cookie"]) {
		if len(got) < len(name) || (got != name && !mayAliasParam(got, name)) {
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
