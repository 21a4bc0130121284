//go:build recipe

// This program serves Connect behind the manual's recipe. Its argument is the address of stint. For each line that it
// reads, it makes a call in that protocol, and prints the code.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

var ping = connect.Spec{Procedure: "/test.Service/Ping", StreamType: connect.StreamTypeUnary}

func servePing(_ context.Context, _ connect.Spec, stream connect.ServerStream) error {
	message := new(emptypb.Empty)
	if err := stream.Receive(message); err != nil {
		return err
	}
	return stream.Send(message)
}

func main() {
	limits, err := client.New(client.Options{Addrs: os.Args[1:], Retry: -1})
	exitOnError(err)
	exitOnError(limits.Require(context.Background(), "api"))
	service := connect.NewServer()
	service.Register(connect.Method{Spec: ping, Handler: servePing})
	mux := http.NewServeMux()
	connecthttp.Mount(mux, service)

	// DOCUMENTED
	server := httptest.NewUnstartedServer(handler)
	server.EnableHTTP2 = true
	server.StartTLS()

	protocols := map[string][]connecthttp.Option{"Connect": nil, "gRPC": {connecthttp.WithGRPC()}, "gRPC-Web": {connecthttp.WithGRPCWeb()}}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		caller := connect.NewClient(connecthttp.NewTransport(server.Client(), server.URL, protocols[lines.Text()]...))
		if err := caller.CallUnary(context.Background(), ping, new(emptypb.Empty), new(emptypb.Empty)); err != nil {
			fmt.Println(connect.CodeOf(err))
		} else {
			fmt.Println("ok")
		}
	}
}

func exitOnError(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
