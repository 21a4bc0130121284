package cluster

import (
	"testing"

	"github.com/stint-dev/stint/engine/store"
)

func FuzzParseBatch(f *testing.F) {
	g := &Group{cfg: Config{Lookup: func([][]byte) (int32, bool) { return 1, true }}}
	g.cfg.Rights = func(string, string) (store.Rights, error) { return nil, nil }
	f.Add(appendBatch(nil, batchOf("ACL app 10.0.0.1:1 ~api:* take k 1")))
	f.Add(appendBatch(nil, batchOf("take k 1", "peek k")))
	f.Add(appendBatch(nil, &store.Batch{Requests: batchOf("peek k").Requests, Atomic: true}))
	f.Fuzz(func(t *testing.T, b []byte) {
		batch, err := g.parseBatch(b)
		if err != nil {
			return
		}
		again, err := g.parseBatch(appendBatch(nil, batch))
		if err != nil || len(again.Requests) != len(batch.Requests) || again.Atomic != batch.Atomic {
			t.Fatalf("%d requests become %v, %v", len(batch.Requests), again, err)
		}
	})
}
