package values_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/resp"
)

func TestATTLCountsFromItsCommand(t *testing.T) {
	table := introspect.NewTable(nil)
	for _, call := range []string{"SET k 1 PX 20", "PSETEX k 20 1", "GETEX k PX 20", "PEXPIRE k 20", "INCREX k PX 20 ENX"} {
		ks, err := engine.New(engine.Options{})
		if err != nil {
			t.Fatal(err)
		}
		tx, executor := ks.Begin(1.7e18), &command.Executor{Table: table}
		run := func(line string) string {
			defer tx.End()
			args := bytes.Fields([]byte(line))
			out, _ := executor.Execute(tx, []store.Request{{Args: args, Cmd: table.Called(args).Index(), Proto: resp.RESP2}}, nil)
			return strings.TrimSpace(string(out))
		}
		run("SET k 1")
		ks.Advance(1.7e18 + 1e9) // the pipeline stalls while other connections decide
		if reply, ttl := run(call), run("PTTL k"); ttl != ":20" {
			t.Errorf("%s replies %q and leaves PTTL %s", call, reply, ttl)
		}
	}
}
