package scripts_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// BenchmarkLimiters runs scripts of limiters, and the transaction of one that has none, in the
// store of a single node.
func BenchmarkLimiters(b *testing.B) {
	table := introspect.NewTable(nil)
	ks, err := engine.New(engine.Options{})
	if err != nil {
		b.Fatal(err)
	}
	s := local.New(ks, local.NewClockFrom(nil, 0), &command.Executor{Table: table})
	batch := store.Batch{Atomic: true}
	ask := func(words ...[]byte) []byte {
		cmd, wrong := table.Find(words)
		if wrong != "" {
			b.Fatal(wrong)
		}
		batch.Requests = append(batch.Requests[:0], store.Request{Args: words, Cmd: cmd.Index(), Proto: 2})
		batch.Out = batch.Out[:0]
		s.Run(&batch)
		return batch.Out
	}
	for _, c := range []struct{ file, args string }{
		{"bucket", "1000000 1 3600000000 1"},
		{"limiters/count", "1 60000"},
		{"limiters/express", "60000"},
		{"limiters/fastify", "1000000 60000 false"},
		{"limiters/flexible", "1 60"},
		{"limiters/gcra", "1000000 1000000 60 1"},
	} {
		text, err := os.ReadFile("../../../../bench/" + c.file + ".lua")
		if err != nil {
			b.Fatal(err)
		}
		key := fmt.Appendf(nil, "%s:%012d", c.file, 0)
		words := append([][]byte{[]byte("EVAL"), text, []byte("1"), key}, bytes.Fields([]byte(c.args))...)
		if reply := ask(words...); reply[0] == '-' {
			b.Fatalf("%s: %s", c.file, reply)
		}
		b.Run(c.file, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				for n, at := i%100_000, len(key)-1; at >= len(key)-12; at-- {
					key[at] = '0' + byte(n%10)
					n /= 10
				}
				ask(words...)
			}
		})
	}
}

// BenchmarkHugeCost takes a million units from a moving window that has one list element for each. That is the
// longest script that a limiter library is known to run, so it must stay well below the limit of CPU time.
func BenchmarkHugeCost(b *testing.B) {
	const text = `local times = {}
		for i = 1, 1e6 do times[i] = 1798248254.25 end
		for i = 1, #times, 5000 do redis.call('LPUSH', KEYS[1], unpack(times, i, i + 4999)) end
		return redis.call('LLEN', KEYS[1])`
	n := newNode(b)
	n = n.with(&command.Executor{Table: n.table})
	for b.Loop() {
		n.do(2, "DEL", "k")
		if got := n.do(2, "EVAL", text, "1", "k"); got != ":1000000\r\n" {
			b.Fatal(got)
		}
	}
}
