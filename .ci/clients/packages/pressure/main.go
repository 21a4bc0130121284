// An application under pressure. See App in .ci/lib/packages/pressure_app.py.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

func main() {
	options := client.Options{Addrs: os.Args[3:], Password: os.Getenv("PASSWORD")}
	if os.Args[1] == "Go-Open" { // the other kinds have the defaults
		options.Mode = client.Open
	}
	limits, err := client.New(options)
	must(err)
	limited := httplimit.New(limits, "api", func(r *http.Request) string { return r.URL.Path[1:] })
	handler := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	go func() { must(http.ListenAndServe("127.0.0.1:"+os.Args[2], handler)) }()

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var method, key string
		var calls, rate int
		_, err := fmt.Sscan(lines.Text(), &method, &key, &calls, &rate)
		must(err)
		offerCalls(calls, rate, func() bool { return chargeKey(limits, method, key) })
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// chargeKey reports whether the server has allowed the call.
func chargeKey(limits *client.Client, method, key string) bool {
	ctx := context.Background()
	if method == "limit" {
		result, err := limits.Limit(ctx, "api", key)
		return err == nil && result.Allowed && result.Reason != "open"
	}
	reservation, err := limits.Reserve(ctx, []client.Request{client.For("api", key, client.Cost(2))})
	return err == nil && reservation.Allowed && reservation.Settle(ctx, 1) == nil
}

func offerCalls(calls, rate int, call func() bool) {
	var running sync.WaitGroup
	var mu sync.Mutex
	var allowed int
	var longest time.Duration
	begun := time.Now()
	for i := range calls {
		time.Sleep(time.Until(begun.Add(time.Duration(i) * time.Second / time.Duration(rate))))
		running.Go(func() {
			started := time.Now()
			ok := call()
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(started))
			if ok {
				allowed++
			}
		})
	}
	fmt.Println("offered")
	running.Wait()
	fmt.Println(calls, allowed, longest.Seconds())
}
