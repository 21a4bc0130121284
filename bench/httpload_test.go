package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestOnlyDecidedHTTPRequestsCount(t *testing.T) {
	for _, c := range []struct {
		load        httpLoad
		status      int
		field, want string
	}{
		{gatewayCalls, 200, "RateLimit", ""},
		{gatewayCalls, 200, "RateLimit-Policy", "no RateLimit header"},
		{gatewayCalls, 500, "RateLimit", "500"},
		{deniedChecks, 200, "RateLimit", "expected status 403"},
		{deniedChecks.atRate(200_000), 403, "RateLimit", ""},
	} {
		var served atomic.Int64
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			served.Add(1)
			w.Header().Set(c.field, `"key";r=1`)
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, "{}\n")
		}))
		n, err := c.load.send(t.Context(), gateway.Listener.Addr().String(), time.Millisecond)
		gateway.Close()
		if (err == nil) != (c.want == "") || (err == nil && int64(n) != served.Load()) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %d of %d requests, %v", c, n, served.Load(), err)
		}
		if c.load.rate > 0 && n != c.load.rate/1000 {
			t.Errorf("%d requests in a millisecond at %d a second", n, c.load.rate)
		}
	}
}
