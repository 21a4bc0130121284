package command

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Each round begins with a policy that has had no override, whose first one has to edit it.
func TestOneOfConcurrentGuardedOverridesIsSet(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	e := Executor{Table: commands}
	do := func(line string, more ...[]byte) string {
		tx, args := ks.Begin(1e18), append(split(line), more...)
		defer tx.End()
		cmd, _ := commands.Find(args)
		reply, _ := e.Execute(tx, []store.Request{{Args: args, Cmd: cmd.Index(), Proto: 2}}, nil)
		return string(reply)
	}
	for round := range 400 {
		key := []string{"acme", "10.0.0.0/8"}[round%2]
		do(fmt.Sprintf("POLICY SET p%d calendar-window 100 month", round))
		for i, was := range []string{"", "1 month"} {
			var all sync.WaitGroup
			var set atomic.Int32
			for range 4 {
				all.Go(func() {
					if reply := do(fmt.Sprintf("OVERRIDE SET p%d %s %d month IF", round, key, i+1), []byte(was)); reply == "+OK\r\n" {
						set.Add(1)
					} else if !strings.HasPrefix(reply, "-CONFLICT") {
						t.Error(reply)
					}
				})
			}
			all.Wait()
			if set.Load() != 1 {
				t.Fatalf("%d overrides of %s have replaced %q", set.Load(), key, was)
			}
		}
	}
}
