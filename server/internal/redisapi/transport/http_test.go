package transport

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
)

// An Envoy that is pointed at the Redis port fails open, and nobody reads the response.
func TestHTTPIsLoggedNowAndThen(t *testing.T) {
	var logged strings.Builder
	bubble(t, Options{Log: slog.New(slog.NewTextHandler(&logged, nil))}, func(t *testing.T, _ *Server, l *pipes) {
		for i, line := range []string{"PRI * HTTP/2.0\r\n", "GET /check HTTP/1.1\r\n"} {
			for _, sent := range []string{"\x16", line, line} { // TLS must not hide it
				c := l.dial(t)
				c.send(sent)
				c.end()
				synctest.Wait()
			}
			if got := strings.Count(logged.String(), `level=WARN msg="a client speaks HTTP`); got != i+1 {
				t.Errorf("%d warnings after %q, want %d:\n%s", got, line, i+1, &logged)
			}
			pass(logEvery)
		}
	})
}
