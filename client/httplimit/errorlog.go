package httplimit

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"
)

// errorLog logs failed checks at most once a second. An outage fails every request, and a line for each would bury
// the cause.
type errorLog struct {
	second   atomic.Int64 // Unix time of the last log line
	requests atomic.Int64 // failed requests since the last log line
}

func (l *errorLog) observe(r *http.Request, d *Decision, err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	l.requests.Add(1)
	if now := time.Now().Unix(); l.second.Swap(now) != now {
		slog.ErrorContext(r.Context(), "stint: cannot check the rate limit of a request", "passes", d.Allowed, "err", err, "requests", l.requests.Swap(0))
	}
}
