// Command borrower is built with the Go client of a release. It takes units of a key under policy p until it has
// decided a hundred requests from a loan, returns the loan, and prints how many units it has taken.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/stint-dev/stint/client"
)

func main() {
	c, err := client.New(client.Options{Addrs: []string{os.Args[1]}, Borrow: true, Timeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	taken := 0
	for ; c.Stats().Loans.Allowed < 100; taken++ {
		if r, err := c.Limit(context.Background(), "p", os.Args[2]); err != nil || !r.Allowed {
			log.Fatalf("request %d: %+v, %v", taken, r, err)
		}
	}
	if err := c.Close(); err != nil {
		log.Fatal(err)
	}
	fmt.Print(taken)
}
