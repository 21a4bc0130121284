package rls

import (
	"context"
	"runtime/debug"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errPanic = status.Error(codes.Internal, "internal error: see the server's log")

// recoverUnaryInterceptor turns a panic in a health check into an error for that call.
func (s *Service) recoverUnaryInterceptor(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (_ any, err error) {
	defer s.recoverPanic(&err)
	return next(ctx, request)
}

// recoverStreamInterceptor turns a panic in a health watch or a reflection stream into an error for that call.
func (s *Service) recoverStreamInterceptor(implementation any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer s.recoverPanic(&err)
	return next(implementation, stream)
}

// recoverPanic, when deferred, turns a panic into an error.
func (s *Service) recoverPanic(err *error) {
	if v := recover(); v != nil {
		s.Log.Error("a gRPC handler panicked, so the call fails", "panic", v, "stack", string(debug.Stack()))
		*err = errPanic
	}
}
