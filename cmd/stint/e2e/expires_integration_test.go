//go:build integration && unix

package e2e

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// INFO must agree with the TTL of each key after any write. With durability strict, writes are applied from the
// Raft log, as on every node of a cluster.
func TestInfoCountsOnlyKeysWithATTLAsExpiring(t *testing.T) {
	t.Parallel()
	keys := []string{"a", "b", "c"}
	writes := []string{
		"SET K 1", "SET K text", "SET K 1 EX 9999", "SET K text EX 9999", "SET K 2 KEEPTTL", "INCR K", "APPEND K x",
		"EXPIRE K 9999", "EXPIRE K -1", "PERSIST K", "GETEX K PERSIST", "DEL K", "RENAME K a", "MSET K 1 b text", "FLUSHDB",
		"HSET K f v", "HDEL K f", "RPUSH K " + strings.Repeat("x", 5000), "LPOP K", "THROTTLE K 5 1/d", "WINDOW K 5 1d LOG",
		"EVAL redis.call('persist','K');redis.call('expire','c',9999) 0",
	}
	for _, durability := range []string{"interval", "strict"} {
		t.Run(durability, func(t *testing.T) {
			args := []string{"--durability", durability, "--dir", t.TempDir(), "--decision-timeout", "1m"}
			begin := func() (*Server, *Conn) {
				s := start(t, args...)
				c := s.Dial()
				testnet.Eventually(t, "it serves", func() bool { return c.Do("TYPE", "absent") == "none" })
				return s, c
			}
			s, c := begin()
			do := func(line string) {
				t.Helper()
				c.Do(strings.Fields(line)...)
				live, expires, want := 0, 0, ""
				for _, key := range keys {
					if ttl := c.Do("TTL", key).(int64); ttl != -2 {
						live++
						if ttl >= 0 {
							expires++
						}
						want = fmt.Sprintf("keys=%d,expires=%d,avg_ttl=0", live, expires)
					}
				}
				if got := infoField(c.Do("INFO", "keyspace"), "db0"); got != want {
					t.Fatalf("after %.40s: %s, want %s", line, got, want)
				}
			}
			do("SET a 1")
			random := rand.New(rand.NewPCG(1, 2))
			for range 400 {
				do(strings.NewReplacer("KEEP", "KEEP", "K", keys[random.IntN(len(keys))]).Replace(writes[random.IntN(len(writes))]))
			}
			do("MSET a 1 b text")
			do("SET c 1 EX 9999")
			s.Stop()
			_, c = begin()
			expect(t, infoField(c.Do("INFO", "keyspace"), "db0"), "keys=3,expires=1,avg_ttl=0")
		})
	}
}
