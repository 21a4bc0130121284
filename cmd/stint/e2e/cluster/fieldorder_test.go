//go:build unix

package cluster

import (
	"fmt"
	"testing"
	"time"
)

// positionalBucket is a bucket of 5 tokens that does not refill. It reads its fields by position.
const positionalBucket = `
	local state = redis.call('HGETALL', KEYS[1])
	local tokens = tonumber(state[2]) or 5
	if tokens < 1 then return 0 end
	redis.call('HSET', KEYS[1], 'tokens', tokens - 1, 'last', redis.call('TIME')[1])
	return 1`

func takeTokens(n *node, requests int) (allowed int64) {
	for range requests {
		allowed += n.Must("EVAL", positionalBucket, "1", "bucket").(int64)
	}
	return allowed
}

func TestABucketThatReadsByPositionLimitsThroughRestarts(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		n := b.started("n", nil)
		allowed := takeTokens(n, 2)
		n.Stop()
		n.Start()
		allowed += takeTokens(n, 2)
		during(5 * time.Second) // until the writes are on disk
		n.Kill()
		n.Start()
		allowed += takeTokens(n, 16)
		if allowed != 5 {
			t.Errorf("allowed %d of 5", allowed)
		}
	})
}

func TestABucketThatReadsByPositionLimitsThroughAFailover(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startCluster(3, nil)
		leader := c.nodes.AwaitLeader()
		followers := c.nodes.Without(leader)
		allowed := takeTokens(followers[0], 3)
		leader.Kill()
		follower := followers.Without(followers.AwaitLeader())[0]
		c.ready()
		allowed += takeTokens(follower, 17)
		if allowed != 5 {
			t.Errorf("allowed %d of 5", allowed)
		}
		if got := fmt.Sprint(follower.Must("HSCAN", "bucket", "0", "NOVALUES")); got != "[0 [tokens last]]" {
			t.Errorf("HSCAN NOVALUES: %s", got)
		}
	})
}

func TestAnImportKeepsTheOrderOfHashesAndSets(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "HSET hash tokens 1 last 2", "SADD listpack b c a", "SADD intset 10 9", "SADD former x 10 9", "SREM former x")
		m.imports(0, "4 copied")
		m.imports(0, "4 unchanged")
		m.holds("HGETALL hash", "[tokens 1 last 2]")
		m.send(m.target, "SADD intset 8", "SADD former 8")
		m.holds("SMEMBERS listpack", "[b c a]")
		m.holds("SMEMBERS intset", "[8 9 10]")
		m.holds("SMEMBERS former", "[10 9 8]")
	})
}
