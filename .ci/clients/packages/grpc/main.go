// This program serves gRPC behind the manual's interceptor. Its argument is the address of stint. For each line that it
// reads, it makes a call as that user, and prints the status code.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/stint-dev/stint/client"
)

func user(ctx context.Context) string { return metadata.ValueFromIncomingContext(ctx, "user")[0] }

func authenticate(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if user(ctx) == "" {
		return nil, status.Error(codes.Unauthenticated, "no user")
	}
	return handler(ctx, request)
}

func main() {
	limits, err := client.New(client.Options{Addrs: os.Args[1:]})
	exitOnError(err)
	exitOnError(limits.Require(context.Background(), "api"))

	server := grpc.NewServer(grpc.UnaryInterceptor(authenticate)) // DOCUMENTED
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	exitOnError(err)
	go func() { exitOnError(server.Serve(listener)) }()

	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	exitOnError(err)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		ctx := metadata.AppendToOutgoingContext(context.Background(), "user", lines.Text())
		_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
		fmt.Println(status.Code(err))
	}
}

func exitOnError(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
