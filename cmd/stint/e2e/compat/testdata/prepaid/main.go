// Command prepaid is an application of the Go client of 0.6. It must run unchanged with every later client and server.
//
// Its argument is the address of a server with the policies of runPrepaidProgram, whose clock stands at 2020-06-15 12:00 UTC.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/stint-dev/stint/client"
)

const timeout = time.Minute // for a busy machine

func main() {
	c := must(client.New(client.Options{Addrs: []string{os.Args[1]}, Timeout: timeout}))
	ctx := context.Background()
	checkRequire(ctx, c)
	checkKeptGrants(ctx, c)
	checkPrepaidBalance(ctx, c)
	equal(c.Override(ctx, "seats", "anniversary", "3000 month day 10 tz Europe/Berlin", 0, ""), nil)
	equal(c.Close(), nil)
	checkFailureModes(ctx, os.Args[1])
}

func must[T any](value T, err error) T {
	equal(err, nil)
	return value
}

func equal[T comparable](got, want T) {
	if got != want {
		panic(fmt.Sprintf("got %+v, want %+v", got, want))
	}
}

func describeUsage(periods []client.Period, err error) string {
	equal(err, nil)
	p := periods[0]
	return fmt.Sprintf("granted %d, overage %d, settled %d (%t), kept %d", p.Granted, p.Overage, p.Settled, p.SettledKnown, p.Kept)
}

func checkRequire(ctx context.Context, c *client.Client) {
	equal(c.Require(ctx, "seats", "wallet"), nil)
	equal(errors.Is(c.Require(ctx, "seats", "misspelt"), client.ErrUnknownPolicy), true)
}

func checkKeptGrants(ctx context.Context, c *client.Client) {
	equal(must(c.Grant(ctx, "seats", "acme", 500, "order-1")), true)
	equal(must(c.GrantKept(ctx, "seats", "acme", 200, "order-2")), true)
	equal(must(c.GrantKept(ctx, "seats", "acme", 200, "order-2")), false)
	_, err := c.GrantKept(ctx, "seats", "acme", 500, "order-1")
	equal(errors.Is(err, client.ErrConflict), true)
	equal(must(c.Limit(ctx, "seats", "acme", client.Cost(1550))).Remaining, 150)
	equal(describeUsage(c.Usage(ctx, "seats", "acme")), "granted 700, overage 550, settled 0 (false), kept 150")
}

func checkPrepaidBalance(ctx context.Context, c *client.Client) {
	equal(must(c.Limit(ctx, "wallet", "acme")).RetryAfter, client.Never)
	equal(must(c.GrantKept(ctx, "wallet", "acme", 100, "order-3")), true)
	equal(must(c.Limit(ctx, "wallet", "acme", client.Cost(5))).Remaining, 95)
	estimate := []client.Request{client.For("wallet", "acme", client.Cost(80))}
	equal(must(c.Reserve(ctx, estimate)).Settle(ctx, 30), nil)
	equal(describeUsage(c.Usage(ctx, "wallet", "acme")), "granted 100, overage 35, settled 30 (true), kept 65")
}

// checkFailureModes wants the mode Policy to apply, in an outage, the failure modes that Require has learned.
func checkFailureModes(ctx context.Context, server string) {
	addr, stopProxy := startProxy(server)
	c := must(client.New(client.Options{Addrs: []string{addr}, Timeout: timeout, Mode: client.Policy}))
	equal(c.Require(ctx, "seats", "wallet"), nil)
	stopProxy()
	equal(must(c.Limit(ctx, "seats", "acme")).Reason, "open")
	equal(must(c.Limit(ctx, "wallet", "acme")).Reason, "closed")
	equal(c.Close(), nil)
}

// startProxy forwards connections to the server until stop closes them all. The listener stays open and drops new
// connections, so that no other test's server gets its port.
func startProxy(server string) (addr string, stop func()) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var mu sync.Mutex
	var conns []net.Conn
	stopped := false
	forward := func(conn net.Conn) {
		mu.Lock()
		defer mu.Unlock()
		if stopped {
			conn.Close()
			return
		}
		upstream := must(net.Dial("tcp", server))
		conns = append(conns, conn, upstream)
		go io.Copy(upstream, conn)
		go io.Copy(conn, upstream)
	}
	go func() {
		for {
			forward(must(listener.Accept()))
		}
	}()
	return listener.Addr().String(), func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		for _, conn := range conns {
			conn.Close()
		}
	}
}
