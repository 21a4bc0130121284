package command

import (
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// BenchmarkExecute runs batches as sessions send them: single commands, and 16 in a pipeline.
func BenchmarkExecute(b *testing.B) {
	const bucket, quota, tier = "1000000000 1000000", "calendar-window 1000000000 month", " TIER free TIER pro 2000000000"
	for _, c := range []struct {
		name, line string
		n          int
		policy     string // the words of POLICY SET plan
	}{
		{"throttle", "THROTTLE user:1 1000000 1000000", 1, bucket}, {"throttle-16", "THROTTLE user:1 1000000 1000000", 16, bucket},
		{"limit-16", "LIMIT token-bucket:1000000:1000000 user:1", 16, bucket},
		{"bucket-1", "LIMIT plan user:1", 1, bucket}, {"bucket-16", "LIMIT plan user:1", 16, bucket},
		{"quota-1", "LIMIT plan user:1", 1, quota}, {"quota-16", "LIMIT plan user:1", 16, quota},
		{"bucket-tier-1", "LIMIT plan@pro user:1", 1, bucket + tier}, {"bucket-tier-16", "LIMIT plan@pro user:1", 16, bucket + tier},
		{"quota-tier-1", "LIMIT plan@pro user:1", 1, quota + tier}, {"quota-tier-16", "LIMIT plan@pro user:1", 16, quota + tier},
	} {
		b.Run(c.name, func(b *testing.B) {
			ks, err := engine.New(engine.Options{})
			if err != nil {
				b.Fatal(err)
			}
			p, wrong := policy.Parse([]byte("plan"), split(c.policy))
			if wrong != nil {
				b.Fatal(wrong)
			}
			if err := ks.Begin(0).SetPolicy(p); err != nil {
				b.Fatal(err)
			}
			args := split(c.line)
			cmd, _ := commands.Find(args)
			requests := make([]store.Request, c.n)
			for i := range requests {
				requests[i] = store.Request{Args: args, Cmd: cmd.Index(), Proto: 2}
			}
			e, tx, out, now := &Executor{Table: commands}, new(engine.Tx), []byte(nil), int64(1e18)
			b.ReportAllocs()
			for b.Loop() {
				now += 1000
				ks.BeginInto(tx, now)
				out, _ = e.Execute(tx, requests, out[:0])
				tx.End()
			}
		})
	}
}
