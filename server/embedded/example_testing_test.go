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
			return
		}
		w.WriteHeader(http.StatusOK)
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
