// Package rls serves Envoy's rate limit service (RLS) with grpc-go. A Server has its own port, with health checks
// and reflection. Service.Handler serves gRPC and JSON through net/http. Package envoy decides the calls.
//
// The package registers no codec, compressor or Envoy message globally, so it does not affect an embedding
// application's own use of gRPC.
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

	// MaxMessage is the maximum size of a request message. It is generous so that callers cannot evade their limits
	// by sending long headers: Envoy accepts 60 KiB of headers, and each header may appear in several descriptors.
	MaxMessage = 256 << 10
)

// Service is the rate limit service.
type Service struct {
	// Call answers an encoded RateLimitRequest with an encoded RateLimitResponse, or with a gRPC status. If Call is
	// nil, a Server replies that there are no rules.
	Call func(ctx context.Context, request []byte) ([]byte, error)
	// HasRules reports whether any Envoy rules are currently loaded. If nil, rules are assumed to exist.
	HasRules func() bool

	Wiring *check.WiringErrors
	Log    *slog.Logger
}

var (
	errNoRules = status.Error(codes.Unimplemented, "there are no rules for Envoy: start the server with --envoy-rules FILE, or give them with stint apply")
	errUnknown = status.Error(codes.Unimplemented, "the only method for Envoy is "+methodPath)
)

// newGRPCServer returns a gRPC server with the rate limit service registered.
func (s *Service) newGRPCServer(options ...grpc.ServerOption) *grpc.Server {
	g := grpc.NewServer(append(options,
		grpc.ForceServerCodecV2(codec{}),
		grpc.MaxRecvMsgSize(MaxMessage),
		// Accept gzip-compressed calls, which grpc-go rejects unless it has a decompressor.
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
		} // other errors are interruptions: Envoy cancels a call when its client disconnects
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

// rawMessage is an encoded protobuf message that codec passes through unchanged.
type rawMessage []byte

// codec is a protobuf codec that passes rawMessage values through. Package envoy reads and writes raw messages in
// place, at a fraction of the cost of generated code.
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
	return nil, fmt.Errorf("%T is not a protobuf message", v)
}

func (codec) Unmarshal(b mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *rawMessage:
		*m = b.Materialize()
		return nil
	case proto.Message:
		return proto.Unmarshal(b.Materialize(), m)
	}
	return fmt.Errorf("%T is not a protobuf message", v)
}
