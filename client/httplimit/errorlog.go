package httplimit

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"
)

// errorLog logs once a second at most, because an outage fails every request and would bury its own cause.
type errorLog struct {
	second   atomic.Int64 // of the last line, unix time
	requests atomic.Int64 // that have failed since
}

func (l *errorLog) observe(r *http.Request, d *Decision, err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	l.requests.Add(1)
	if now := time.Now().Unix(); l.second.Swap(now) != now {
		slog.ErrorContext(r.Context(), "the limit of a request cannot be checked", "passes", d.Allowed, "err", err, "requests", l.requests.Swap(0))
	}
}
