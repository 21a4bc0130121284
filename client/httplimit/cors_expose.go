package httplimit

import (
	"net/http"
	"slices"
	"strings"
)

// rateLimitHeaders are the header fields with which the middleware tells a caller about its limits.
var rateLimitHeaders = [...]string{
	"Retry-After", "Retry-After-Ms", "RateLimit", "RateLimit-Policy", "RateLimit-Limit", "RateLimit-Remaining", "RateLimit-Reset",
	"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", "X-RateLimit-Mode",
}

// exposeHeadersToCORS adds the rate limit headers to Access-Control-Expose-Headers, so that a cross-origin page can
// read them on a denial. The application's CORS layer still decides whether the page may read the response at all.
func exposeHeadersToCORS(h http.Header, r *http.Request) {
	if r.Header["Origin"] == nil {
		return
	}
	const expose = "Access-Control-Expose-Headers"
	names := slices.Clone(h[expose]) // cloned, because a CORS layer may share one slice among all responses
	for _, name := range rateLimitHeaders {
		if h.Get(name) != "" && !headerListContains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		h.Set(expose, strings.Join(names, ", "))
	}
}

// headerListContains reports whether a comma-separated header such as Vary lists name, ignoring case.
func headerListContains(lines []string, name string) bool {
	for _, line := range lines {
		for listed := range strings.SplitSeq(line, ",") {
			if strings.EqualFold(strings.TrimSpace(listed), name) {
				return true
			}
		}
	}
	return false
}
