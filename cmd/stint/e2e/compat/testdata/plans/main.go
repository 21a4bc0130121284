// Command plans is an application of the Go client of 0.5. It must run unchanged with every later client and server.
//
// Its argument is the address of a server with the policies of runPlansProgram, whose clock stands at 2020-06-15 12:00 UTC.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

func main() {
	c := must(client.New(client.Options{
		Addrs:        []string{os.Args[1]},
		Timeout:      time.Minute, // for a busy machine
		FlushTimeout: time.Minute,
		MaxUnsettled: 10,
		OnUnsettled:  func(u client.Unsettled) { panic(fmt.Sprintf("unsettled: %+v", u)) },
	}))
	ctx := context.Background()
	checkTiersAndGrants(ctx, c)
	checkLifetimeQuota(ctx, c)
	checkLayers(ctx, c)
	checkReservations(ctx, c)
	checkMiddleware(ctx, c)
	equal(c.Stats().Queued, 0)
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

func describe(r client.Result, err error) string {
	equal(err, nil)
	return fmt.Sprintf("%s: %d of %d left", r.Reason, r.Remaining, r.Limit)
}

func checkTiersAndGrants(ctx context.Context, c *client.Client) {
	equal(describe(c.Limit(ctx, "quota@pro", "acme", client.Cost(3000))), "ok: 2000 of 5000 left")
	equal(describe(c.Limit(ctx, "quota", "acme")), "quota: -2000 of 1000 left")
	equal(must(c.Grant(ctx, "quota@pro", "acme", 500, "order-7")), true)
	equal(must(c.Grant(ctx, "quota", "acme", 500, "order-7")), false)
}

func checkLifetimeQuota(ctx context.Context, c *client.Client) {
	equal(must(c.Grant(ctx, "credits", "acme", 50, "order-8")), true)
	equal(must(c.Limit(ctx, "credits", "acme", client.Cost(20))).ResetAfter, client.Never)
	equal(must(c.Limit(ctx, "credits", "acme", client.Cost(31))).RetryAfter, client.Never)
	_, err := client.Wait(ctx, time.Minute, func(ctx context.Context) (client.Result, error) {
		return c.Limit(ctx, "credits", "acme", client.Cost(31))
	})
	equal(errors.Is(err, client.ErrSpent), true)
	period := must(c.Usage(ctx, "credits", "acme"))[0]
	equal(period.Date, "lifetime")
	equal(period.Used, 20)
}

func checkLayers(ctx context.Context, c *client.Client) {
	equal(c.Override(ctx, "quota", "layered", "3000 month", 0, "contract"), nil)
	equal(c.Block(ctx, "quota", "layered", client.Never, "fraud"), nil)
	equal(c.Override(ctx, "quota", "layered", "x2", time.Hour, ""), nil)
	layers := must(c.Overrides(ctx, "quota", "layered"))
	equal(len(layers), 3)
	equal(layers[0], client.Override{Limit: "BLOCK", EndsAfter: client.Never, Note: "fraud"})
	equal(layers[1], client.Override{Limit: "x2", EndsAfter: time.Hour})
	equal(layers[2], client.Override{Limit: "3000 month", EndsAfter: client.Never, Note: "contract"})
	equal(must(c.Limit(ctx, "quota@pro", "layered")).Reason, "blocked")
	equal(must(c.Unblock(ctx, "quota", "layered")), true)
	equal(describe(c.Limit(ctx, "quota@pro", "layered")), "ok: 5999 of 6000 left")
	equal(must(c.EndOverride(ctx, "quota", "layered")), true)
	equal(describe(c.Limit(ctx, "quota@pro", "layered")), "ok: 4998 of 5000 left")
}

func checkReservations(ctx context.Context, c *client.Client) {
	estimate := []client.Request{client.For("quota@pro", "reserved", client.Cost(2000))}
	equal(must(c.Reserve(ctx, estimate)).Settle(ctx, 150), nil)
	equal(must(c.Reserve(ctx, estimate)).Cancel(), nil)
}

func checkMiddleware(ctx context.Context, c *client.Client) {
	limit := httplimit.New(c, "web@pro", httplimit.Header("X-User"))
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	get := func(key string) int {
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.RemoteAddr = "192.0.2.1:1"
		request.Header.Set("X-User", key)
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, request)
		return response.Code
	}
	equal([4]int{get("a"), get("a"), get("a"), get("b")}, [4]int{200, 200, 429, 200})
	equal(c.Override(ctx, "web", "192.0.2.0/24", "BLOCK", 0, ""), nil)
	equal(get("c"), 429) // the block of an address covers any key
}
