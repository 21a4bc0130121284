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

// limitRequests wraps next in stint's middleware. The environment variable RETRY sets Options.Retry.
func limitRequests(next http.Handler, addr string) http.Handler {
	retry, err := time.ParseDuration(cmp.Or(os.Getenv("RETRY"), "5s"))
	if err != nil {
		log.Fatal(err)
	}
	limits, err := client.New(client.Options{Addrs: []string{addr}, Mode: client.Policy, Retry: retry})
	if err != nil {
		log.Fatal(err)
	}
	return httplimit.New(limits, "api", httplimit.PlainHeader("X-Api-Key"))(next)
}
