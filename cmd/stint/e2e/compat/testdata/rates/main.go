// Command rates is an application of the Go client of 0.7. It must run unchanged with every later client and server.
//
// Its argument is the address of a server with the policies of runRatesProgram, whose clock stands still.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/engine/limit"
)

const timeout = time.Minute // for a busy machine

func main() {
	c, err := client.New(client.Options{Addrs: []string{os.Args[1]}, Timeout: timeout, Retry: timeout})
	equal(err, nil)
	ctx := context.Background()
	computed := fmt.Sprint(100.0 / 60)

	equal(describe(c.Throttle(ctx, "fast", 2, computed)), "ok: 1 left, retry after 0s")
	equal(describe(c.Throttle(ctx, "fast", 2, "100/m")), "ok: 0 left, retry after 0s")
	equal(describe(c.Throttle(ctx, "fast", 2, computed)), "quota: 0 left, retry after 600ms")
	equal(describe(c.Throttle(ctx, "slow", 5, fmt.Sprint(1.0/40_000), client.Cost(3))), "ok: 2 left, retry after 0s")

	equal(c.Override(ctx, "partners", "acme", "2 "+computed, 0, ""), nil)
	equal(describe(c.Limit(ctx, "partners", "acme", client.Cost(2))), "ok: 0 left, retry after 0s")
	equal(c.Close(), nil)

	_, isRate := limit.ParseRate([]byte(computed))
	_, isExact := limit.ParseExactRate([]byte(computed))
	equal(isRate, true)
	equal(isExact, false)
}

func equal[T comparable](got, want T) {
	if got != want {
		panic(fmt.Sprintf("got %+v, want %+v", got, want))
	}
}

func describe(r client.Result, err error) string {
	equal(err, nil)
	return fmt.Sprintf("%s: %d left, retry after %v", r.Reason, r.Remaining, r.RetryAfter)
}
