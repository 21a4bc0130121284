package embedded_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/server/embedded"
)

func Example() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Durability: embedded.DurabilityNone}) // with Dir instead, limits survive a restart
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Shutdown(ctx)

	c, err := client.New(client.Options{Direct: srv})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	r, err := c.Throttle(ctx, "alice", 20, "100/m")
	fmt.Println(r.Allowed, r.Remaining, err)
	// Output: true 19 <nil>
}

func Example_middleware() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Durability: embedded.DurabilityNone})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Shutdown(ctx)
	c, err := client.New(client.Options{Direct: srv})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	limited := httplimit.New(c, "token-bucket:2:1/h", httplimit.Address())
	api := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for range 3 {
		w := httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		fmt.Println(w.Code)
	}
	// Output:
	// 200
	// 200
	// 429
}

// A test of an application's limits starts a server of its own, and moves that server's clock instead of sleeping.
func Example_testing() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{
		Durability:         embedded.DurabilityNone,
		PoliciesFile:       "testdata/policies.yaml", // quota: 2 requests a month
		EnableDebugCommand: true,
		DebugClock:         new(time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC).UnixNano()),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Shutdown(ctx)
	c, err := client.New(client.Options{Direct: srv})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	control := redis.NewClient(&redis.Options{Dialer: srv.Dial})
	defer control.Close()

	refund := httplimit.Refund(func(status int) bool { return status >= 500 })
	api := httplimit.New(c, "quota", httplimit.Address(), refund)(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	get := func(path string) int {
		w := httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		return w.Code
	}

	fmt.Println("refunded:", get("/broken"), c.Flush(ctx))
	fmt.Println("January:", get("/"), get("/"), get("/"))
	control.Do(ctx, "DEBUG", "CLOCK", "2030-02-01") // or a step, such as "+60s"
	fmt.Println("February:", get("/"), get("/"), get("/"))
	srv.Shutdown(ctx)
	fmt.Println("outage:", get("/"))
	// Output:
	// refunded: 500 <nil>
	// January: 200 200 429
	// February: 200 200 429
	// outage: 200
}

// Each replica of an application runs this with its own name, address and directory.
func Example_cluster() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{
		Dir: "data-1",
		Raft: embedded.Raft{
			NodeID:          "app-1",
			Addr:            "127.0.0.1:7391",
			Join:            []string{"127.0.0.1:7391", "127.0.0.1:7392", "127.0.0.1:7393"},
			BootstrapExpect: 3,
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Shutdown(ctx)
	if err := srv.WaitReady(ctx); err != nil {
		log.Print(err)
		return
	}
	// Serve requests here.
	<-srv.Done()
	log.Print(srv.Err())
}

// Any limiter library that takes a go-redis client runs on the embedded server.
func ExampleServer_Dial() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Durability: embedded.DurabilityNone})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Shutdown(ctx)

	rdb := redis.NewClient(&redis.Options{Dialer: srv.Dial, MaxRetries: -1})
	defer rdb.Close()
	fmt.Println(rdb.Do(ctx, "POLICY", "SET", "api", 20, "100/m").Val())
	fmt.Println(rdb.Eval(ctx, "return redis.call('INCR', KEYS[1])", []string{"hits"}).Val())
	// Output:
	// OK
	// 1
}

func ExampleServer_AdminHandler() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Durability: embedded.DurabilityNone})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Shutdown(ctx)

	internal := http.NewServeMux()
	internal.Handle("/stint/", http.StripPrefix("/stint", srv.AdminHandler()))

	w := httptest.NewRecorder()
	internal.ServeHTTP(w, httptest.NewRequest("GET", "/stint/readyz", nil))
	fmt.Print(w.Code, " ", w.Body)
	// Output: 200 ok
}
