//go:build ignore

// This program calls LIMIT through go-redis for each key that it reads.
// It compiles only together with docs/redis-clients/sentinel/go_redis_settings.go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
)

func main() {
	stint := connectToStint(os.Getenv("PASSWORD"))
	for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
		if err := stint.Do(context.Background(), "LIMIT", "api", keys.Text()).Err(); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}
