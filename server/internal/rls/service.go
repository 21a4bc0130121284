// Package rls carries Envoy's rate limit service (RLS) on grpc-go: on a port of its own with health checks and
// reflection, through an http.Handler, and as JSON. Package envoy decides the calls.
//
// It registers no codec, compressor or Envoy message globally, so a host's own gRPC is not affected.
package rls

import (
	"context"
	"fmt"
	"log/slog"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/stint-dev/stint/server/internal/check"
)

const (
	serviceName = "envoy.service.ratelimit.v3.RateLimitService"
	methodName  = "ShouldRateLimit"
	methodPath  = "/" + serviceName + "/" + methodName

	// MaxMessage is the largest message that is read. Envoy takes headers of 60 KiB, and each may be in several
	// descriptors. Callers must not get rid of their limits by sending long ones.
	MaxMessage = 256 << 10
)

// Service is the rate limit service.
type Service struct {
	// Call answers an encoded RateLimitRequest with an encoded RateLimitResponse, or with a gRPC status. A Server
	// takes nil to mean that there are no rules.
	Call func(ctx context.Context, request []byte) ([]byte, error)
	// HasRules reports whether Call has any now; nil: always.
	HasRules func() bool

	Wiring *check.WiringErrors
	Log    *slog.Logger
}

var (
	errNoRules = status.Error(codes.Unimplemented, "there are no rules for Envoy: start the server with --envoy-rules FILE, or give them with stint apply")
	errUnknown = status.Error(codes.Unimplemented, "the only method for Envoy is "+methodPath)
)

// newGRPCServer returns a gRPC server that has the service.
func (s *Service) newGRPCServer(options ...grpc.ServerOption) *grpc.Server {
	g := grpc.NewServer(append(options,
		grpc.ForceServerCodecV2(codec{}),
		grpc.MaxRecvMsgSize(MaxMessage),
		// Without a decompressor, grpc-go would refuse the call where no wiring error can be reported.
		//lint:ignore SA1019 the replacement is global
		grpc.RPCDecompressor(grpc.NewGZIPDecompressor()),
		grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return errUnknown }),
		grpc.UnaryInterceptor(s.recoverUnaryInterceptor),
		grpc.StreamInterceptor(s.recoverStreamInterceptor),
	)...)
	g.RegisterService(&grpc.ServiceDesc{
		ServiceName: serviceName,
		Methods:     []grpc.MethodDesc{{MethodName: methodName, Handler: s.handleShouldRateLimit}},
		Metadata:    "envoy/service/ratelimit/v3/rls.proto",
	}, nil)
	return g
}

// handleShouldRateLimit answers one call.
func (s *Service) handleShouldRateLimit(_ any, ctx context.Context, receive func(any) error, _ grpc.UnaryServerInterceptor) (_ any, err error) {
	defer s.recoverPanic(&err)
	growStack(0)
	m := new(rawMessage)
	if err := receive(m); err != nil {
		switch status.Code(err) {
		case codes.ResourceExhausted:
			s.reportMisconfiguration(ctx, check.WiringEnvoyTooLarge, "error", err)
		case codes.Internal, codes.Unimplemented:
			s.reportMisconfiguration(ctx, check.WiringEnvoyMalformed, "error", err)
		} // otherwise it was cut off: Envoy cancels a call when its caller hangs up
		return nil, err
	}
	*m, err = s.Call(ctx, *m)
	return m, err
}

func (s *Service) reportMisconfiguration(ctx context.Context, c check.WiringCause, args ...any) {
	s.Wiring.Report(s.Log, c, append(args, "client", Client(ctx))...)
}

// Client returns the address from which a call has come.
func Client(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// rawMessage is a message that codec leaves as it is.
type rawMessage []byte

// codec is protobuf, except for encoded messages. Package envoy reads and writes those in place, at a fraction of
// the cost of generated code.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *rawMessage:
		return mem.BufferSlice{mem.SliceBuffer(*m)}, nil
	case proto.Message:
		b, err := proto.Marshal(m)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	return nil, fmt.Errorf("%T is no message", v)
}

func (codec) Unmarshal(b mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *rawMessage:
		*m = b.Materialize()
		return nil
	case proto.Message:
		return proto.Unmarshal(b.Materialize(), m)
	}
	return fmt.Errorf("%T is no message", v)
}
