// Connects go-redis to stint in Sentinel mode. Replace the three addresses with those of your nodes.
// See docs/reference/redis-clients.md#sentinel.

// Delete the next line in your copy. It keeps this file out of stint's own build.
//go:build ignore

package main

import (
	"time"

	"github.com/redis/go-redis/v9"
)

func connectToStint(password string) *redis.Client {
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:       "mymaster",
		SentinelAddrs:    []string{"127.0.0.1:6391", "127.0.0.1:6392", "127.0.0.1:6393"},
		Password:         password,
		SentinelPassword: password,
		DialTimeout:      3 * time.Second, // includes the ReadTimeout of a frozen sentinel
		DialerRetries:    1,
		ReadTimeout:      time.Second,
		MaxRetries:       -1, // a retry could count twice
	})
}
