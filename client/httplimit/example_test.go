package httplimit_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

// The examples need no server. With one, set only Addrs, as the package comment does.
func newClient() *client.Client {
	limits, err := client.New(client.Options{
		Mode: client.Local,
		Policies: map[string]string{
			"api":     "token-bucket 2 1/h TIER pro 20 10/h",
			"daily":   "fixed-window 1000 1d",
			"login":   "sliding-log 2 15m",
			"exports": "concurrency 1 30s",
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	return limits
}

var hello = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })

// get prints the response to a request of alice.
func get(h http.Handler, path string) {
	r := httptest.NewRequest("GET", path, nil)
	r.Header.Set("X-Api-Key", "alice")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	fmt.Print(w.Code, " ", w.Body)
}

func Example() {
	limits := newClient()
	defer limits.Close()

	limited := httplimit.New(limits, "api", httplimit.SecretHeader("X-Api-Key"))
	handler := limited(hello)
	for range 3 {
		get(handler, "/")
	}
	// Output:
	// 200 hello
	// 200 hello
	// 429 {"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Too many requests","status":429,"detail":"You have reached your limit. Try again in 60 minutes.","violated-policies":["api"]}
}

// Behind a proxy the client's address is in X-Forwarded-For. Here it counts for requests without an API key.
func ExampleAddress() {
	limits := newClient()
	defer limits.Close()

	key := httplimit.SecretHeader("X-Api-Key").Or(httplimit.Address("10.0.0.0/8"))
	get(httplimit.New(limits, "api", key)(hello), "/")
	// Output: 200 hello
}

// An API key has a burst for all requests and a daily quota for each path. A request that one of them refuses takes
// nothing from the other.
func ExampleAnd() {
	limits := newClient()
	defer limits.Close()

	path := func(r *http.Request) string { return r.URL.Path }
	limited := httplimit.New(limits, "api", httplimit.SecretHeader("X-Api-Key"),
		httplimit.And("daily", httplimit.Combine(httplimit.SecretHeader("X-Api-Key"), path)))
	get(limited(hello), "/reports")
	// Output: 200 hello
}

// Alice has the plan pro, and so a burst of 20 instead of 2.
func ExampleTier() {
	limits := newClient()
	defer limits.Close()

	plans := map[string]string{"alice": "pro"}
	plan := func(r *http.Request) string { return plans[r.Header.Get("X-Api-Key")] }
	handler := httplimit.New(limits, "api", httplimit.SecretHeader("X-Api-Key"), httplimit.Tier(plan))(hello)
	for range 3 {
		get(handler, "/")
	}
	// Output:
	// 200 hello
	// 200 hello
	// 200 hello
}

// No login is attempted unless its limit can be checked. Here the policy is misspelt.
func ExampleFail() {
	limits := newClient()
	defer limits.Close()

	get(httplimit.New(limits, "log-in", httplimit.Address(), httplimit.Fail(client.Closed))(hello), "/login")
	// Output:
	// 503 {"type":"https://iana.org/assignments/http-problem-types#temporary-reduced-capacity","title":"Service unavailable","status":503,"detail":"The service cannot check your limit at the moment. Try again in 1 second."}
}

// A direct call finds the counter of the middleware.
func ExampleSecretKey() {
	limits := newClient()
	defer limits.Close()

	get(httplimit.New(limits, "api", httplimit.SecretHeader("X-Api-Key"))(hello), "/")
	result, err := limits.Limit(context.Background(), "api", httplimit.SecretKey("X-Api-Key", "alice"), client.Cost(0))
	fmt.Println(result.Remaining, err)
	// Output:
	// 200 hello
	// 1 <nil>
}

// One export of each API key runs at a time. Its place is free when the handler ends.
func ExampleNew_concurrency() {
	limits := newClient()
	defer limits.Close()

	limited := httplimit.New(limits, "exports", httplimit.SecretHeader("X-Api-Key"))
	get(limited(hello), "/export")
	get(limited(hello), "/export")
	// Output:
	// 200 hello
	// 200 hello
}

// Only failed logins count.
func ExampleRefund() {
	limits := newClient()
	defer limits.Close()

	limited := httplimit.New(limits, "login", httplimit.Address(),
		httplimit.Refund(func(status int) bool { return status < 400 }))
	login := limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("password") != "correct" {
			http.Error(w, "wrong password", http.StatusUnauthorized)
			return
		}
		fmt.Fprintln(w, "welcome")
	}))
	get(login, "/login?password=correct")
	get(login, "/login?password=correct")
	get(login, "/login?password=correct")
	get(login, "/login?password=guess")
	// Output:
	// 200 welcome
	// 200 welcome
	// 200 welcome
	// 401 wrong password
}

// A log has a line for each refusal, and for each request that passes only because the server is down.
func ExampleObserve() {
	limits := newClient()
	defer limits.Close()

	limited := httplimit.New(limits, "token-bucket:1:1/m", httplimit.SecretHeader("X-Api-Key"),
		httplimit.Observe(func(r *http.Request, d *httplimit.Decision, err error) {
			switch {
			case err != nil:
				fmt.Println("not decided:", err)
			case !d.Allowed:
				fmt.Println("refused:", r.URL.Path)
			case d.Mode() == "open":
				fmt.Println("not limited:", r.URL.Path)
			}
		}),
		httplimit.Refuse(func(w http.ResponseWriter, _ *http.Request, d *httplimit.Decision) {
			http.Error(w, "slow down", d.Status())
		}))
	get(limited(hello), "/")
	get(limited(hello), "/")
	// Output:
	// 200 hello
	// refused: /
	// 429 slow down
}
