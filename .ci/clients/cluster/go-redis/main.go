//go:build ignore

// This program serves the lines of .ci/cluster-clients with go-redis.
// It compiles only together with docs/redis-clients/cluster/go_redis_settings.go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const many = 10000 // the burst of the policy many

var (
	ctx       = context.Background()
	password  = os.Getenv("PASSWORD")
	increment = redis.NewScript("return redis.call('INCR', KEYS[1])")
)

func connect() *redis.ClusterClient {
	if len(os.Args) > 1 {
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:" + os.Args[1]}, Password: password, ReadTimeout: time.Minute})
	}
	return connectToStint(password)
}

func count(stint *redis.ClusterClient, kind, key string) (int64, error) {
	switch kind {
	case "limit":
		reply, err := stint.Do(ctx, "LIMIT", "many", key).Slice()
		if err != nil {
			return 0, err
		}
		return many - reply[2].(int64), nil
	case "all":
		reply, err := stint.Do(ctx, "LIMITALL", "many", key, 1, "jobs", "other-"+key, 1, "ID", "job").Slice()
		if err != nil {
			return 0, err
		}
		return many - reply[3].([]any)[0].([]any)[3].(int64), nil
	case "script":
		return increment.Run(ctx, stint, []string{key}).Int64()
	case "batch":
		tx := stint.TxPipeline()
		tx.IncrBy(ctx, key, 3)
		last := tx.IncrBy(ctx, key, -2)
		_, err := tx.Exec(ctx)
		return last.Val(), err
	}
	return 1, stint.Do(ctx, "LIMIT", "api", kind).Err()
}

func main() {
	stint := connect()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		kind, key, _ := strings.Cut(lines.Text(), " ")
		if n, err := count(stint, kind, key); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok", n)
		}
	}
}
