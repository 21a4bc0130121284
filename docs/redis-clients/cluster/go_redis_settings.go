// Connects go-redis to stint in Redis Cluster mode. Replace the three addresses with your nodes' --cluster-addr.
// See docs/reference/redis-clients.md#redis-cluster.

// Delete the next line in your copy. It keeps this file out of stint's own build.
//go:build ignore

package main

import (
	"time"

	"github.com/redis/go-redis/v9"
)

func connectToStint(password string) *redis.ClusterClient {
	return redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:                      []string{"127.0.0.1:7391", "127.0.0.1:7392", "127.0.0.1:7393"},
		Password:                   password,
		DialTimeout:                250 * time.Millisecond,
		DialerRetries:              1,
		ReadTimeout:                time.Second,
		ClusterStateReloadInterval: time.Second, // finds new leaders and shards
		MaxRedirects:               -1,          // a retry could count twice
	})
}
