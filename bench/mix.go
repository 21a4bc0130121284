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

// mixEntry is one kind of request in a mixed load. All entries run concurrently.
type mixEntry struct {
	conns, pipeline int
	keys            int64
	command         string
}

// runMixedLoad sends a mixed load until ctx ends, reconnecting every few seconds. It returns the number of errors,
// and logs the first 20.
func runMixedLoad(ctx context.Context, to *process, mix []mixEntry) int64 {
	var all sync.WaitGroup
	var failed atomic.Int64
	for _, m := range mix {
		all.Go(func() {
			for ctx.Err() == nil {
				_, err := load.Run(ctx, to.targetLoad(load.Config{
					Command: m.command, Conns: m.conns, Pipeline: m.pipeline, Keys: m.keys,
					Duration: 2*time.Second + rand.N(4*time.Second),
				}))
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
