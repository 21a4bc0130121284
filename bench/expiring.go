package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

// keyLifetime is how many seconds an expiring key lives. At scaleRate new keys a second, five million are alive.
const keyLifetime = 500

// expiringCommand is the format of a command that creates a key, given the key and its lifetime in ms.
type expiringCommand string

const (
	expiringThrottle expiringCommand = "THROTTLE %s 1000000000 1000/s %d"
	expiringIncrex   expiringCommand = "INCREX %s BYINT 1 UBOUND 1000000 PX %d ENX"
	expiringSet      expiringCommand = "SET %s 1 PX %d"
)

func (c expiringCommand) format(key string, lifetime time.Duration) string {
	return fmt.Sprintf(string(c), key, lifetime.Milliseconds())
}

// expiringKeyCount is five million in a standard run.
func (o options) expiringKeyCount() int64 { return 5 * o.keyCounts[0] }

// addExpiringKeys creates n keys that expire at a steady rate over keyLifetime. Consecutive keys get different
// lifetimes, so the expired keys are scattered over the server's memory, as they are after long use.
func (p *process) addExpiringKeys(ctx context.Context, create expiringCommand, n int64) error {
	commands := make([]string, keyLifetime)
	for i := range commands {
		// Vary the fraction of a second too. Otherwise keys would expire in the order of their creation within each
		// second, which is the best case for a sweep.
		lifetime := time.Duration(i+1)*time.Second + rand.N(time.Second)
		commands[i] = create.format(fmt.Sprintf("%03d:#", i), lifetime)
	}
	fill := load.Config{Command: strings.Join(commands, " ; "), Conns: 4, Pipeline: 2, Keys: n / keyLifetime}
	if _, err := load.Run(ctx, p.targetLoad(fill)); err != nil {
		return fmt.Errorf("create the keys: %w", err)
	}
	return nil
}

// verifyExpiryDuring runs f, and fails unless the keys of addExpiringKeys expired on schedule meanwhile. It samples
// one key of each lifetime. INFO's expired_keys would not do, because Redis leaves expired keys in memory until they
// are a tenth of all keys.
func (p *process) verifyExpiryDuring(f func() error) error {
	sample := make([]any, keyLifetime)
	for i := range sample {
		sample[i] = fmt.Sprintf("%03d:%012d", i, 0)
	}
	before, err := redis.Int(p.sendCommand("EXISTS", sample...))
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := f(); err != nil {
		return err
	}
	after, err := redis.Int(p.sendCommand("EXISTS", sample...))
	if err != nil {
		return err
	}
	seconds := time.Since(begin).Seconds()
	if after == 0 || math.Abs(float64(before-after)-seconds) > 3 {
		return fmt.Errorf("the sampled keys went from %d to %d in %.1f s, expected one to expire each second", before, after, seconds)
	}
	return nil
}
