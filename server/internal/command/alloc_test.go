//go:build !race

// The race detector makes sync.Pool forget at random, so allocations can be
// counted only without it.

package command

import (
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

func TestFindAllocatesNothing(t *testing.T) {
	one, two := split("ThRoTtLe k 10 1"), split("POLICY get x")
	n := testing.AllocsPerRun(1000, func() {
		if c, _ := commands.Find(one); c == nil {
			t.Fatal("not found")
		}
		if c, _ := commands.Find(two); c == nil {
			t.Fatal("not found")
		}
	})
	if n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

func TestExecutorAllocatesNothing(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(1)
	defer tx.End()
	e := Executor{Table: commands}
	args := split("EXISTS k")
	cmd, _ := commands.Find(args)
	r := []store.Request{{Args: args, Cmd: cmd.Index(), Proto: 2}}
	out := make([]byte, 0, 256)
	if n := testing.AllocsPerRun(1000, func() { out, _ = e.Execute(tx, r, out[:0]) }); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}
