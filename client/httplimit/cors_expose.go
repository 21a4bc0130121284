package httplimit

import (
	"net/http"
	"slices"
	"strings"
)

// ownFields are the header fields with which the middleware tells a caller about its limits.
var ownFields = [...]string{
	"Retry-After", "Retry-After-Ms", "RateLimit", "RateLimit-Policy", "RateLimit-Limit", "RateLimit-Remaining", "RateLimit-Reset",
	"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset",
}

// exposeFields lets the page that has sent a request read the fields of its denial. Whether it may read the response at
// all is for the application's CORS layer to say.
func exposeFields(h http.Header, r *http.Request) {
	if r.Header["Origin"] == nil {
		return
	}
	const expose = "Access-Control-Expose-Headers"
	names := slices.Clone(h[expose]) // a CORS layer may share one slice among all responses
	for _, name := range ownFields {
		if h.Get(name) != "" && !listsName(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		h.Set(expose, strings.Join(names, ", "))
	}
}

// listsName reports whether the lines of a field such as Vary have a name, in any case.
func listsName(lines []string, name string) bool {
	for _, line := range lines {
		for listed := range strings.SplitSeq(line, ",") {
			if strings.EqualFold(strings.TrimSpace(listed), name) {
				return true
			}
		}
	}
	return false
}
