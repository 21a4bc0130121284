package main

import (
	"context"
	"log"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

// mixEntry is one of several kinds of requests that a server gets at the same time.
type mixEntry struct {
	conns, pipeline int
	keys            int64
	command         string
}

// runMixedLoad sends a mix until ctx ends, with connections that are opened anew every
// few seconds, and returns the number of errors. It logs the first of them.
func runMixedLoad(ctx context.Context, addr string, mix []mixEntry) int64 {
	var all sync.WaitGroup
	var failed atomic.Int64
	for _, m := range mix {
		all.Go(func() {
			for ctx.Err() == nil {
				_, err := load.Run(ctx, load.Config{
					Addr: addr, Command: m.command, Conns: m.conns, Pipeline: m.pipeline, Keys: m.keys,
					Duration: 2*time.Second + rand.N(4*time.Second),
				})
				if err == nil || ctx.Err() != nil {
					continue
				}
				if failed.Add(1) <= 20 {
					log.Printf("ERROR: %s: %v", m.command, err)
				}
				_ = sleep(ctx, 100*time.Millisecond)
			}
		})
	}
	all.Wait()
	return failed.Load()
}
