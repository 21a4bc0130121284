// Command holder is an application of the Go client of 0.8. It must run unchanged with every later client and server.
//
// Its argument is the address of a server with the policies of runHolderProgram, whose clock stands still.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/stint-dev/stint/client"
)

const timeout = time.Minute // for a busy machine

func main() {
	c := must(client.New(client.Options{Addrs: []string{os.Args[1]}, Timeout: timeout, Retry: timeout}))
	ctx := context.Background()
	export := []client.Request{client.For("exports", "acme"), client.For("pages", "acme", client.Cost(500))}
	unreachable := func(context.Context) error { panic("Hold has called work without a lease") }

	held := must(c.Reserve(ctx, export))
	equal(held.Hold(ctx, func(ctx context.Context) error {
		denied := must(c.Reserve(ctx, export))
		equal(denied.Allowed, false)
		equal(errors.Is(denied.Hold(ctx, unreachable), client.ErrNoReceipt), true)
		return ctx.Err()
	}), nil)
	equal(errors.Is(held.Hold(ctx, func(context.Context) error { return io.EOF }), io.EOF), true)

	equal(held.Settle(ctx, 0, 120), nil)
	equal(errors.Is(held.Hold(ctx, unreachable), client.ErrConflict), true)
	equal(c.Close(), nil)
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
