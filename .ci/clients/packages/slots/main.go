// A worker that waits for a slot for each job. See .ci/lib/packages/slots.py.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/stint-dev/stint/client"
)

func main() {
	limits, err := client.New(client.Options{Addrs: os.Args[1:]})
	if err != nil {
		log.Fatal(err)
	}
	lines := bufio.NewScanner(os.Stdin)
	work := func(context.Context) error {
		fmt.Println("holding")
		lines.Scan()
		return lines.Err()
	}
	for lines.Scan() {
		if err := limits.Lease(context.Background(), "exports", "acme", 30*time.Second, work); err != nil {
			log.Fatal(err)
		}
		fmt.Println("released")
	}
}
