// This program calls LIMIT through go-redis for each key that it reads.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	password := os.Getenv("PASSWORD")
	stint := redis.NewClient(&redis.Options{Password: password, ReadTimeout: time.Second}) // DOCUMENTED
	for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
		if err := stint.Do(context.Background(), "LIMIT", "api", keys.Text()).Err(); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}
