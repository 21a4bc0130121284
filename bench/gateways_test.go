package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestOnlyDecidedRequestsCountBehindAGateway(t *testing.T) {
	for _, c := range []struct {
		status      int
		field, want string
	}{{200, "RateLimit", ""}, {200, "RateLimit-Policy", "no RateLimit header"}, {500, "RateLimit", "500"}} {
		var served atomic.Int64
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			served.Add(1)
			w.Header().Set(c.field, `"key";r=1`)
			w.WriteHeader(c.status)
		}))
		n, err := sendHTTPLoad(t.Context(), gateway.Listener.Addr().String(), time.Millisecond, true)
		gateway.Close()
		if (err == nil) != (c.want == "") || (err == nil && int64(n) != served.Load()) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %d of %d requests, %v", c, n, served.Load(), err)
		}
	}
}
