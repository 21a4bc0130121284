// This program reserves and settles through go-redis, with its default retries.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	password := os.Getenv("PASSWORD")
	options := &redis.FailoverOptions{MasterName: "mymaster", Password: password, SentinelPassword: password}
	for _, port := range os.Args[1:] {
		options.SentinelAddrs = append(options.SentinelAddrs, "127.0.0.1:"+port)
	}
	stint := redis.NewFailoverClient(options)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go serve(stint, words[0], words[1], words[2], words[3])
	}
}

func serve(stint *redis.Client, customer, id, estimate, cost string) {
	errors := 0
	send := func(words ...any) []any {
		for ; ; errors++ {
			reply, err := stint.Do(context.Background(), words...).Slice()
			if err == nil {
				return reply
			}
			log.Print(err)
			time.Sleep(50 * time.Millisecond) // an application's pause before it tries again
		}
	}
	limits := send("LIMITALL", "tokens", customer, estimate, "ID", id, "budget", customer, estimate, "ID", id, "TTL", "10m")[3].([]any)
	settled := send("SETTLE", "tokens:"+customer, id, cost, "budget:"+customer, id, cost)
	fmt.Println(limits[0].([]any)[6], settled[0], settled[1], errors)
}
