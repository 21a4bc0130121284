package embedded_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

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
