//go:build unix

package cluster

import (
	"cmp"
	"context"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"
)

// The load is so many clients, each of which waits for pace on average between two calls.
const (
	clients = 8
	pace    = 8 * time.Millisecond
)

const defaultLoad = 2500 * time.Millisecond

// seeded returns the random numbers of a test, which depend on its name and STINT_TEST_CLUSTER_SEED alone.
func seeded(t testing.TB) *rand.Rand {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("STINT_TEST_CLUSTER_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatalf("STINT_TEST_CLUSTER_SEED: %v", err)
	}
	t.Logf("STINT_TEST_CLUSTER_SEED=%d", seed)
	name := fnv.New64()
	name.Write([]byte(t.Name()))
	return rand.New(rand.NewPCG(seed, name.Sum64()))
}

// fork returns random numbers for another goroutine.
func fork(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), 1)) }

// think waits for mean on average, and reports whether the client is to go on. It waits for whole milliseconds, so that
// in virtual time some clients act at the same instant.
func think(ctx context.Context, r *rand.Rand, mean time.Duration) bool {
	during(between(r, 0, 2*mean+time.Millisecond).Truncate(time.Millisecond))
	return ctx.Err() == nil
}

// spawn starts the clients. stop cancels their context and waits for them, as the end of the test does.
func spawn(t testing.TB, r *rand.Rand, client func(ctx context.Context, id int, r *rand.Rand)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for id := range clients {
		r := fork(r)
		all.Go(func() { client(ctx, id, r) })
	}
	stop = func() { cancel(); all.Wait() }
	t.Cleanup(stop)
	return stop
}

// loadTime is how long each scenario is under load, from the environment.
func loadTime(t testing.TB) time.Duration {
	text := os.Getenv("STINT_TEST_CLUSTER_SECONDS")
	if text == "" {
		return defaultLoad
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || n <= 0 {
		t.Fatalf("STINT_TEST_CLUSTER_SECONDS is %q: want a number of seconds", text)
	}
	return time.Duration(n * float64(time.Second))
}

// between is a random time.
func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)))
}

// during is how long a fault lasts.
func during(d time.Duration) { <-time.After(d) }
