package command

import (
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// TestALimitReadBeforeIsNotTakenForAnother fails when the words of a limit are
// mixed up with those of the command before in the same batch.
func TestALimitReadBeforeIsNotTakenForAnother(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(1)
	defer tx.End()
	word := func(s ...string) (words [][]byte) {
		for _, w := range s {
			words = append(words, []byte(w))
		}
		return words
	}
	cmd, _ := commands.Find(split("THROTTLE k 1 1"))
	var batch []store.Request
	for _, args := range [][][]byte{
		word("THROTTLE", "a", "", ""), word("THROTTLE", "a", "7", "1"), word("THROTTLE", "b", "7", "1"),
		word("THROTTLE", "c", "8", "1"), word("THROTTLE", "d", "8", "8"), word("THROTTLE", "e", "0", "8"), word("THROTTLE", "f", "8", "8"),
	} {
		batch = append(batch, store.Request{Args: args, Cmd: cmd.Index(), Proto: 2})
	}
	out, _ := (&Executor{Table: commands}).Execute(tx, batch, nil)
	want := "-ERR invalid capacity '': want a whole number from 1 to 9007199254740991" + "\r\n*5\r\n:1\r\n:7\r\n:6\r\n:0\r\n:1000\r\n*5\r\n:1\r\n:7\r\n:6\r\n:0\r\n:1000\r\n" +
		"*5\r\n:1\r\n:8\r\n:7\r\n:0\r\n:1000\r\n*5\r\n:1\r\n:8\r\n:7\r\n:0\r\n:125\r\n-ERR invalid capacity '0': want a whole number from 1 to 9007199254740991\r\n*5\r\n:1\r\n:8\r\n:7\r\n:0\r\n:125\r\n"
	if got := string(out); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
