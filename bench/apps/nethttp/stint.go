package main

import (
	"cmp"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

// limitRequests wraps next in stint's middleware. The environment variable RETRY sets Options.Retry,
// whose zero value selects the default.
func limitRequests(next http.Handler, addr string) http.Handler {
	retry, err := time.ParseDuration(cmp.Or(os.Getenv("RETRY"), "0s"))
	if err != nil {
		log.Fatal(err)
	}
	limits, err := client.New(client.Options{Addrs: []string{addr}, Retry: retry})
	if err != nil {
		log.Fatal(err)
	}
	return httplimit.New(limits, "api", httplimit.PlainHeader("X-Api-Key"))(next)
}
