// Package envoy is the rate limit service for Envoy and Istio: envoy.service.ratelimit.v3 over gRPC. It needs
// no gRPC library, because a call is an HTTP/2 request with one message, and its status is in the trailers.
package envoy

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/internal/wiring"
	"github.com/stint-dev/stint/server/rules"
)

// Handler answers the calls of the service. Fill it before the first one.
type Handler struct {
	Asker  *ask.Asker
	Fields answer.Fields // header fields that tell callers about their limits
	Rules  *rules.Live[*rules.Envoy]
	Log    *slog.Logger

	warned atomic.Int64 // unix time, s
}

// warn logs what is wrong with a request, but at most once a minute, because all requests may have the same
// mistake.
func (h *Handler) warn(text string, args ...any) {
	now, last := time.Now().Unix(), h.warned.Load()
	if now-last >= 60 && h.warned.CompareAndSwap(last, now) {
		h.Log.Warn(text, args...)
	}
}

// grpcError is a status of gRPC, with a sentence for people.
type grpcError struct {
	code int
	text string
}

func (e *grpcError) Error() string { return e.text }

// Codes of gRPC.
const (
	invalidArgument    = 3
	resourceExhausted  = 8
	failedPrecondition = 9
	unimplemented      = 12
	unavailable        = 14
)

func fail(code int, format string, args ...any) error {
	return &grpcError{code, fmt.Sprintf(format, args...)}
}

var (
	errMethod = fail(unimplemented, "the only method is ShouldRateLimit")
	errCutOff = fail(invalidArgument, "the message does not arrive")
	errLarge  = fail(resourceExhausted, "the message is larger than 256 KiB")
)

// report counts and logs a call that failed because of what was sent.
func (h *Handler) report(r *http.Request, e *grpcError) {
	switch {
	case e == errMethod: // package gateway reports all unknown paths
	case e == errCutOff: // Envoy cancels a call when its caller hangs up
	case e == errLarge, e == errMany, e == errManyLimits:
		h.Asker.Wiring.Report(h.Log, wiring.EnvoyTooLarge, "error", e, "client", r.RemoteAddr)
	case e.code == invalidArgument, e.code == unimplemented:
		h.Asker.Wiring.Report(h.Log, wiring.EnvoyMalformed, "error", e, "client", r.RemoteAddr)
	}
}

// ServeHTTP answers a call.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		h.Asker.Wiring.Report(h.Log, wiring.EnvoyMalformed, "error", "the request is not gRPC", "client", r.RemoteAddr)
		http.Error(w, "This path is for Envoy, which calls it by gRPC.", http.StatusUnsupportedMediaType)
		return
	}
	header := w.Header()
	header.Set("Content-Type", "application/grpc")
	growStack(0)
	message, err := h.call(r)
	if err != nil {
		status := &grpcError{unavailable, err.Error()}
		errors.As(err, &status)
		h.report(r, status)
		header.Set("Grpc-Status", strconv.Itoa(status.code))
		header.Set("Grpc-Message", strings.ReplaceAll(status.text, "%", "%25")) // the rest is ASCII
		return
	}
	header.Set("Trailer", "Grpc-Status")
	_, _ = w.Write(message) // if the client has gone, it needs no answer
	header.Set("Grpc-Status", "0")
}

// growStack enlarges the stack at once. Each call of HTTP/2 has a new goroutine with a stack of 2 KiB, which
// would be copied each time it is full. That would be a third of the cost of a call without HTTP/2.
//
//go:noinline
func growStack(i int) byte {
	var room [10 << 10]byte
	return room[i]
}

// frame is how many bytes stand before a message: whether it is compressed, and its length.
const frame = 5

// maxMessage is the largest message that is read. Envoy takes headers of 60 KiB, and each may be in several
// descriptors. A caller must not get rid of his limits by sending long ones.
const maxMessage = 256 << 10

// call returns the answer to a call, with its frame.
func (h *Handler) call(r *http.Request) ([]byte, error) {
	if !strings.HasSuffix(r.URL.Path, "/ShouldRateLimit") {
		return nil, errMethod
	}
	var in bytes.Buffer
	if _, err := in.ReadFrom(io.LimitReader(r.Body, frame+maxMessage+1)); err != nil {
		return nil, errCutOff
	}
	b := in.Bytes()
	switch {
	case len(b) > frame+maxMessage:
		return nil, errLarge
	case len(b) < frame || int(binary.BigEndian.Uint32(b[1:])) != len(b)-frame:
		return nil, fail(invalidArgument, "want one message, of the length that stands before it")
	case b[0] != 0:
		return nil, fail(unimplemented, "the message is compressed: send it as it is")
	}
	var q request
	if err := q.read(b[frame:]); err != nil {
		return nil, err
	}
	d, err := h.decide(&q)
	if err != nil {
		return nil, err
	}
	out := q.response(make([]byte, frame, 512), &d, h.Fields)
	binary.BigEndian.PutUint32(out[1:], uint32(len(out)-frame))
	return out, nil
}
