package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/stint-dev/stint/client"
)

// A server that cannot be reached: mode Local goes on with this process's share of
// the limit, here one of four.
func Example() {
	limits, err := client.New(client.Options{
		Addrs:     []string{"127.0.0.1:1"},
		Mode:      client.Local,
		Instances: 4,
		Retry:     -1, // by default, the first check of an outage waits 5 s for the server
	})
	if err != nil {
		log.Fatal(err)
	}
	defer limits.Close()

	for range 3 {
		answer, err := limits.Throttle(context.Background(), "user:42", 8, "4/h")
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(answer.Allowed, answer.Remaining, "of", answer.Limit, answer.Reason)
	}
	// Output:
	// true 1 of 2 local
	// true 0 of 2 local
	// false 0 of 2 local
}

// A job that may wait asks until it is its turn, but not for longer than a minute.
func ExampleWait() {
	limits, err := client.New(client.Options{Mode: client.Local, Policies: map[string]string{ // with a server: Addrs
		"imports": "10 1/s",
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer limits.Close()

	answer, err := client.Wait(context.Background(), time.Minute, func(ctx context.Context) (client.Result, error) {
		return limits.Limit(ctx, "imports", "customer-7", client.Cost(3))
	})
	fmt.Println(answer.Allowed, answer.Reason, err)
	// Output: true local <nil>
}

// An export waits for up to a minute for one of its customer's slots. The server has the policy:
//
//	POLICY SET exports concurrency 3 30s
func ExampleClient_Lease() {
	limits, err := client.New(client.Options{Addrs: []string{"127.0.0.1:6390"}})
	if err != nil {
		log.Fatal(err)
	}
	defer limits.Close()

	err = limits.Lease(context.Background(), "exports", "acme", time.Minute, func(ctx context.Context) error {
		fmt.Println("the export runs") // until ctx ends
		return nil
	})
	if errors.Is(err, client.ErrNoSlot) {
		fmt.Println("too many exports: try again later")
	} else if err != nil {
		log.Print(err)
	}
}

// At most three reports are made at a time. With a server, that holds for all processes together.
func ExampleClient_Hold() {
	limits, err := client.New(client.Options{Mode: client.Local}) // with a server: Addrs
	if err != nil {
		log.Fatal(err)
	}
	defer limits.Close()

	ctx := context.Background()
	answer, err := limits.Acquire(ctx, "reports", 3, 30*time.Second)
	if err != nil || !answer.Allowed {
		log.Fatal("not now: ", answer, err)
	}
	err = limits.Hold(ctx, "reports", answer.Lease, 30*time.Second, func(ctx context.Context) error {
		fmt.Println("the report is made") // until ctx ends
		return nil
	})
	fmt.Println(err)
	// Output:
	// the report is made
	// <nil>
}

// An answer of a language model costs as many tokens as it has. An estimate is reserved first, and settled afterwards.
func ExampleClient_Reserve() {
	limits, err := client.New(client.Options{Mode: client.Local, Policies: map[string]string{ // with a server: Addrs
		"tokens":  "10000 1/h",
		"streams": "concurrency 4 10m",
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer limits.Close()

	ctx := context.Background()
	r, err := limits.Reserve(ctx, []client.Request{
		client.For("tokens", "acme", client.Cost(5000)),
		client.For("streams", "acme"),
	})
	if err != nil || !r.Allowed {
		log.Fatal("not now: ", err)
	}
	defer r.Cancel() // for an early return; after Settle it does nothing
	fmt.Println(r.Each[0].Remaining, "tokens left during the request")

	used := complete(ctx, "Why is the sky blue?")
	if err := r.Settle(ctx, used, 1); err != nil {
		log.Print("the estimate stays charged: ", err)
	}
	after, _ := limits.Limit(ctx, "tokens", "acme", client.Cost(0))
	fmt.Println(after.Remaining, "afterwards")
	// Output:
	// 5000 tokens left during the request
	// 9100 afterwards
}

// A reservation renews its lease by itself. Hold stops the stream if that lease is lost.
func ExampleReservation_Hold() {
	limits, err := client.New(client.Options{Mode: client.Local, Policies: map[string]string{ // with a server: Addrs
		"tokens":  "10000 1/h",
		"streams": "concurrency 5 5s",
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer limits.Close()

	ctx := context.Background()
	r, err := limits.Reserve(ctx, []client.Request{
		client.For("tokens", "acme", client.Cost(5000)),
		client.For("streams", "acme"),
	})
	if err != nil || !r.Allowed {
		log.Fatal("not now: ", err)
	}
	defer r.Cancel() // releases the lease after a panic

	var used int64
	err = r.Hold(ctx, func(ctx context.Context) error {
		used = complete(ctx, "Why is the sky blue?") // ctx ends if the lease is lost
		return nil
	})
	fmt.Println(used, errors.Join(err, r.Settle(ctx, used, 1)))
	// Output: 900 <nil>
}

// complete stands for the model. It returns how many tokens it has used.
func complete(context.Context, string) int64 { return 900 }
