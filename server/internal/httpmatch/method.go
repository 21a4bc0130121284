package httpmatch

import (
	"net/http"
	"slices"
	"strings"
)

// includesMethod reports whether the method named in a rule stands for method. GET includes HEAD, because most
// frameworks run the same handler for both.
func includesMethod(named, method string) bool {
	return named == method || (named == http.MethodGet && method == http.MethodHead)
}

// hasMethod reports whether the condition includes method, which is compared case-sensitively.
func (c *Condition) hasMethod(method string) bool {
	return c.Methods == nil || slices.ContainsFunc(c.Methods, func(named string) bool { return includesMethod(named, method) })
}

// Method returns the method under which a key counts the request. HEAD counts as GET, so that it has no counter
// of its own beside a spent one, unless the rule does not match GET.
func (s *Selector) Method(r *Request) string {
	method := r.upperMethod()
	if method == http.MethodHead && s.Match.hasMethod(http.MethodGet) {
		return http.MethodGet
	}
	return method
}

// upperMethod returns the method in upper case, as frameworks such as Django read it.
func (r *Request) upperMethod() string {
	if r.method == "" {
		r.method = r.Method
		if strings.ContainsFunc(r.Method, isLowerASCII) {
			begin := len(r.buf)
			for _, c := range []byte(r.Method) {
				if isLowerASCII(rune(c)) {
					c -= 'a' - 'A'
				}
				r.buf = append(r.buf, c)
			}
			r.method = r.bufStringFrom(begin)
		}
	}
	return r.method
}

func isLowerASCII(c rune) bool { return 'a' <= c && c <= 'z' }
