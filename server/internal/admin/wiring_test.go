package admin

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestChecksOnTheAdminPortAreReported(t *testing.T) {
	var log strings.Builder
	node := empty()
	s, err := Serve(t.Context(), "127.0.0.1:0", nil, node, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"PRI * HTTP/2.0", "POST /envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit HTTP/1.0",
		"GET /check403 HTTP/1.0", "POST /v1/check HTTP/1.0", "GET /limit/api/a HTTP/1.0",
		"GET /healthz HTTP/1.0", "GET /favicon.ico HTTP/1.0", // these two are no checks
	} {
		c, err := net.Dial("tcp", s.Addr.String())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(c, line+"\r\n\r\n")
		_, _ = io.Copy(io.Discard, c)
		_ = c.Close()
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	if n := scrape(t, node)[`stint_gateway_errors_total{cause="admin_port"}`]; n != 5 || strings.Count(log.String(), "--http-addr") != 1 {
		t.Errorf("%v are counted, want 5 and one warning:\n%s", n, &log)
	}
}
