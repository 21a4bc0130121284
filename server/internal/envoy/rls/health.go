package rls

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/stint-dev/stint/engine/grid"
)

// healthNames are the services that health checks may name. The last is what envoyproxy/ratelimit calls itself.
var healthNames = []string{"", serviceName, "ratelimit"}

// watchInterval is how often a Watch looks for a change.
const watchInterval = 250 * time.Millisecond

// healthServer implements grpc.health.v1. Unlike grpc-go's implementation, it queries the node on each call instead
// of storing a status, so it is never stale.
type healthServer struct {
	healthpb.UnimplementedHealthServer
	s *Server
}

func (h healthServer) status(service string) *healthpb.HealthCheckResponse {
	switch {
	case !slices.Contains(healthNames, service):
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVICE_UNKNOWN}
	case h.s.stopping.Err() != nil, h.s.NotServing() != "":
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}
	}
	return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}
}

func (h healthServer) Check(_ context.Context, r *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if now := h.status(r.Service); now.Status != healthpb.HealthCheckResponse_SERVICE_UNKNOWN {
		return now, nil
	}
	return nil, status.Errorf(codes.NotFound, "unknown service %.100q: want one of %q", r.Service, healthNames)
}

func (h healthServer) List(context.Context, *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	all := &healthpb.HealthListResponse{Statuses: map[string]*healthpb.HealthCheckResponse{}}
	for _, name := range healthNames {
		all.Statuses[name] = h.status(name)
	}
	return all, nil
}

// Watch streams each change of the health status. When the server stops, it sends the final status and returns.
func (h healthServer) Watch(r *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	ctx := stream.Context()
	ctx.Value(timeoutTimerKey{}).(*time.Timer).Stop() // the request has arrived, so cancel the read timeout
	last := healthpb.HealthCheckResponse_UNKNOWN
	for {
		ended := ctx.Err() != nil
		if now := h.status(r.Service); now.Status != last {
			last = now.Status
			if err := stream.Send(now); err != nil {
				return err
			}
		}
		if ended {
			return status.Error(codes.Unavailable, "the server is stopping") // also reached when the client disconnects
		}
		select {
		case <-time.After(grid.Until(time.Now(), watchInterval)):
		case <-ctx.Done():
		}
	}
}
