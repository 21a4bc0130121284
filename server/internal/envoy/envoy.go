// Package envoy implements the rate limit service of Envoy and Istio: envoy.service.ratelimit.v3 over gRPC.
package envoy

import (
	"context"
	"log/slog"
	"net/http"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/internal/envoy/rls"
	"github.com/stint-dev/stint/server/rules"
)

// Handler implements Envoy's rate limit service. Set its fields before the first call.
type Handler struct {
	Asker  *dispatch.Asker
	Fields answer.Fields // header fields that tell callers about their limits
	Rules  *rules.Live[*rules.Envoy]
	Log    *slog.Logger

	httpOnce    sync.Once
	httpHandler http.Handler
}

// ServeHTTP serves a gRPC call, or its JSON equivalent at the path /json.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.httpOnce.Do(func() { h.httpHandler = (&rls.Service{Call: h.Call, Wiring: &h.Asker.Wiring, Log: h.Log}).Handler() })
	h.httpHandler.ServeHTTP(w, r)
}

// Call answers an encoded RateLimitRequest with an encoded RateLimitResponse. An error is a gRPC status. ctx only
// names the client for the log: a decision cannot be cancelled.
func (h *Handler) Call(ctx context.Context, message []byte) ([]byte, error) {
	q := requests.Get().(*request)
	defer q.release()
	err := q.decode(message)
	if err == nil {
		if _, unknown := h.Rules.Missing(); unknown != "" {
			return h.respondWithoutRules(ctx, q, unknown)
		}
		var d answer.Decision
		if d, err = h.decide(ctx, q); err == nil {
			return q.encodeResponse(&d, h.Fields), nil
		}
	}
	switch {
	case err == errTooManyDescriptors, err == errTooManyLimits:
		h.Asker.Wiring.Report(h.Log, check.WiringEnvoyTooLarge, "error", err, "client", rls.Client(ctx))
	case status.Code(err) == codes.InvalidArgument:
		h.Asker.Wiring.Report(h.Log, check.WiringEnvoyMalformed, "error", err, "client", rls.Client(ctx))
	}
	return nil, err
}

// grpcError is a gRPC status whose Error method returns only the message, because `stint check` prints it too.
type grpcError struct{ status *status.Status }

func (e *grpcError) Error() string              { return e.status.Message() }
func (e *grpcError) GRPCStatus() *status.Status { return e.status }

func grpcErrorf(code codes.Code, format string, args ...any) error {
	return &grpcError{status.Newf(code, format, args...)}
}

// HasRules reports whether Envoy rules exist, or may exist without this node knowing them yet.
func (h *Handler) HasRules() bool {
	missing, unknown := h.Rules.Missing()
	return !missing || unknown != ""
}

// respondWithoutRules builds a response from the server's failure mode. A header names the mode, because the
// descriptor statuses contain no limit.
func (h *Handler) respondWithoutRules(ctx context.Context, r *request, reason string) ([]byte, error) {
	d, ok, cause := h.Asker.WithoutRules(reason)
	h.Asker.Errors.Request(h.Log, cause, "envoy", rls.Client(ctx))
	if !ok {
		return nil, toGRPCError(cause)
	}
	for i := range r.descriptors {
		r.descriptors[i].answer = &d.Limits[0]
	}
	return appendHeader(r.encodeResponse(&d, h.Fields), toResponse, "X-Ratelimit-Mode", d.Mode()), nil
}
