package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/stint-dev/stint/bench/internal/rig"
)

// helperCommand returns a command line that re-executes this program as a helper. Helpers are separate processes,
// so that their CPU time is counted separately and they do not share a Go scheduler with the load generator.
func helperCommand(args ...string) []string {
	self, err := os.Executable()
	if err != nil {
		self = os.Args[0]
	}
	return append([]string{self, "helper"}, args...)
}

// noOpBaseline is a server that replies without doing any work.
var noOpBaseline = deployment{nodes: 1, args: func(i int, addrs []string) []string { return helperCommand("floor", addrs[i]) }}

// runHelper is the entry point of a process started with helperCommand.
func runHelper(ctx context.Context, args []string) error {
	switch n := len(args); {
	case n == 2 && args[0] == "floor":
		return serveNoOpBaseline(ctx, args[1])
	case n%2 == 1 && args[0] == "proxy":
		return serveProxy(ctx, args[1:])
	case n == 1 && args[0] == "sync":
		return printMedianFsyncTime()
	}
	return fmt.Errorf("helper %q: want floor ADDR, proxy FROM TO [FROM TO]… or sync", args)
}

func listenTCP(addr string) (*net.TCPListener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	return net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
}

func serveNoOpBaseline(ctx context.Context, addr string) error {
	l, err := listenTCP(addr)
	if err != nil {
		return err
	}
	defer l.Close()
	return rig.Respond(ctx, l)
}

func serveProxy(ctx context.Context, pairs []string) error {
	var routes []rig.Route
	for pair := range slices.Chunk(pairs, 2) {
		to, err := netip.ParseAddrPort(pair[1])
		if err != nil {
			return err
		}
		from, err := listenTCP(pair[0])
		if err != nil {
			return err
		}
		defer from.Close()
		routes = append(routes, rig.Route{From: from, To: to})
	}
	return rig.Proxy(ctx, cloudRoundTrip, routes)
}

// printMedianFsyncTime prints the median time of an append and its fsync, in the working directory.
func printMedianFsyncTime() error {
	f, err := os.CreateTemp(".", "sync-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	times := make([]time.Duration, 51)
	for i := range times {
		begin := time.Now()
		if _, err := f.Write(make([]byte, 512)); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		times[i] = time.Since(begin)
	}
	slices.Sort(times)
	_, err = fmt.Print(times[len(times)/2])
	return err
}
