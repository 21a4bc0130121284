package admin

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// hungUp is the connection of a client that leaves at the first byte of the response.
type hungUp struct {
	http.ResponseWriter
	cancel func()
}

func (h hungUp) Write([]byte) (int, error) {
	h.cancel()
	return 0, io.ErrClosedPipe
}

func TestAScraperThatHangsUpIsNoError(t *testing.T) {
	var log strings.Builder
	h := newHandler(full(), nil, new(atomic.Bool), slog.New(slog.NewTextHandler(&log, nil)))
	for _, encoding := range []string{"identity", "gzip"} {
		for _, early := range []bool{false, true} {
			ctx, cancel := context.WithCancel(t.Context())
			if early {
				cancel()
			}
			r := httptest.NewRequestWithContext(ctx, "GET", "/metrics", nil)
			r.Header.Set("Accept-Encoding", encoding)
			h.ServeHTTP(hungUp{httptest.NewRecorder(), cancel}, r)
		}
	}
	if log.Len() > 0 {
		t.Errorf("the log:\n%s", &log)
	}
	if !strings.Contains(fetch(h, "/metrics"), `promhttp_metric_handler_errors_total{cause="encoding"} 0`) {
		t.Error("it counts as an encoding error")
	}
}
