package command

import (
	"bytes"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// split cuts a line into the words of a command.
func split(line string) [][]byte { return bytes.Fields([]byte(line)) }

func TestTwoCommandsOfOneNameAreRefused(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the table takes a name twice")
		}
	}()
	NewTable([]Command{{Name: "a"}, {Name: "b"}}, []Command{{Name: "a"}})
}

func TestExecutorRunsOnTheRequestsDatabase(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(1)
	defer tx.End()
	e := Executor{Table: commands}
	run := func(db uint8, line string) string {
		args := split(line)
		cmd, wire := commands.Find(args)
		if cmd == nil {
			t.Fatal(wire)
		}
		out, _ := e.Execute(tx, []store.Request{{Args: args, Cmd: cmd.Index(), DB: db, Proto: 2}}, []byte("x"))
		return string(out)
	}
	run(3, "THROTTLE k 10 1 4")
	if got := run(3, "EXISTS k"); got != "x:1\r\n" {
		t.Errorf("in database 3: %q", got)
	}
	if got := run(0, "EXISTS k"); got != "x:0\r\n" {
		t.Errorf("in database 0: %q", got)
	}
}

func TestExecutorRefusesWhatIsNoStoreCommand(t *testing.T) {
	e := Executor{Table: commands}
	container := commands.Named([]byte("policy"))
	for _, index := range []int32{-1, container.Index(), int32(len(commands.All)), 1 << 30} {
		got, _ := e.Execute(nil, []store.Request{{Args: split("x"), Cmd: index}}, nil)
		if string(got) != "-"+ErrInternal+"\r\n" {
			t.Errorf("index %d: %q", index, got)
		}
	}
}

// mixedCase puts every other byte in upper case.
