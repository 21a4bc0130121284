package command

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/resptest"
)

// commands is the table of what is in this package.
var commands = NewTable(StoreCommands()...)

// fataler is what testing.T and rapid.T have in common here.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

// room is a keyspace and what runs commands on it, at a time that a test sets.
type room struct {
	t     fataler
	ks    *engine.Keyspace
	exec  Executor
	now   int64 // unix ns
	proto uint8
	db    uint8
}

// noon is a time at which a second, a minute and an hour begin, unix ns.
const noon = 1_700_006_400_000_000_000

func newRoom(t fataler) *room {
	t.Helper()
	ks, err := engine.New(engine.Options{Shards: 4})
	if err != nil {
		t.Fatalf("%v", err)
	}
	return &room{t: t, ks: ks, exec: Executor{Table: commands}, now: noon, proto: 2}
}

// request makes a request of words, which are an error to reply if line is not empty.
func (r *room) request(words [][]byte) (req store.Request, line string) {
	r.t.Helper()
	cmd, line := commands.Find(words)
	if cmd == nil {
		return req, line
	}
	if !cmd.Store() {
		r.t.Fatalf("%q is no store command", words)
	}
	return store.Request{Args: words, Cmd: cmd.Index(), DB: r.db, Proto: r.proto}, ""
}

// do runs one command and returns its reply as bytes.
func (r *room) do(words ...string) string {
	r.t.Helper()
	args := make([][]byte, len(words))
	for i, w := range words {
		args[i] = []byte(w)
	}
	req, line := r.request(args)
	if line != "" {
		return "-" + line + "\r\n"
	}
	return r.run(req)
}

// run runs requests as one batch.
func (r *room) run(batch ...store.Request) string {
	tx := r.ks.Begin(r.now)
	defer tx.End()
	out, _ := r.exec.Execute(tx, batch, nil)
	return string(out)
}

// pipe runs lines as one batch and returns the replies, written for people.
func (r *room) pipe(t *testing.T, lines ...string) []string {
	t.Helper()
	var batch []store.Request
	for _, line := range lines {
		req, wrong := r.request(split(line))
		if wrong != "" {
			t.Fatalf("%s: %s", line, wrong)
		}
		batch = append(batch, req)
	}
	return texts(t, r.run(batch...))
}

// texts are replies written for people.
func texts(t *testing.T, replies string) (all []string) {
	t.Helper()
	for rest := []byte(replies); len(rest) > 0; {
		var one string
		one, rest = resptest.Text(t, rest)
		all = append(all, one)
	}
	return all
}

// state is all that there is: keys and policies.
func (r *room) state() string {
	r.t.Helper()
	f, err := r.ks.Freeze()
	if err != nil {
		r.t.Fatalf("%v", err)
	}
	defer f.Close()
	var all []byte
	for more := true; more; {
		all, more = f.Append(all, 1<<20)
	}
	return string(all)
}

// expectReplies compares what pipe returned, line by line.
func expectReplies(t *testing.T, lines, got, want []string) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%d replies, want %d:\n%s", len(got), len(want), strings.Join(got, "\n"))
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("%s:\n got %s\nwant %s", lines[i], got[i], want[i])
		}
	}
}
