package main

import (
	"log"
	"net/http"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

func limitRequests(next http.Handler, addrs []string) http.Handler {
	// This file is also built with version 0.5, whose default timeout is shorter.
	limits, err := client.New(client.Options{Addrs: addrs, Mode: client.Policy, Timeout: time.Second})
	if err != nil {
		log.Fatal(err)
	}
	return httplimit.New(limits, "api", httplimit.Header("X-Api-Key"))(next)
}
