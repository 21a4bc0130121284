package local_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
)

// request makes a request of words, which must be a store command.
// commands is the table of what runs on a store.
var commands = command.NewTable(command.StoreCommands()...)

func request(t testing.TB, words ...string) store.Request {
	t.Helper()
	r := store.Request{Proto: 2}
	for _, w := range words {
		r.Args = append(r.Args, []byte(w))
	}
	cmd, line := commands.Find(r.Args)
	if cmd == nil {
		t.Fatalf("%q: %s", words, line)
	}
	r.Cmd = cmd.Index()
	return r
}

func newStore(t testing.TB) (*engine.Keyspace, *local.Store) {
	t.Helper()
	ks, err := engine.New(engine.Options{Track: true})
	if err != nil {
		t.Fatal(err)
	}
	return ks, local.New(ks, local.NewClockFrom(nil, 0), &command.Executor{Table: commands})
}

// run decides one batch.
func run(t testing.TB, s *local.Store, requests ...store.Request) string {
	t.Helper()
	b := store.Batch{Requests: requests}
	if !s.Run(&b) {
		t.Fatal("a batch of a single node is not decided at once")
	}
	return string(b.Out)
}

// wire is a JSON reply of the vectors in RESP2.
func wire(t *testing.T, reply json.RawMessage) string {
	t.Helper()
	var v any
	if err := json.Unmarshal(reply, &v); err != nil {
		t.Fatal(err)
	}
	switch v := v.(type) {
	case float64:
		return fmt.Sprintf(":%d\r\n", int64(v))
	case string:
		return "+" + v + "\r\n"
	case map[string]any:
		return "-" + v["error"].(string)
	}
	var numbers []int64 // float64 would lose digits
	if err := json.Unmarshal(reply, &numbers); err != nil {
		t.Fatal(err)
	}
	out := fmt.Sprintf("*%d\r\n", len(numbers))
	for _, n := range numbers {
		out += fmt.Sprintf(":%d\r\n", n)
	}
	return out
}

// TestABatchIsDecidedAtOneTime fails when the clock moves within a batch.
func TestABatchIsDecidedAtOneTime(t *testing.T) {
	ks, s := newStore(t)
	var requests []store.Request
	for i := range 50 {
		requests = append(requests, request(t, "WINDOW", fmt.Sprint("k", i), "5", "1ms", "FIXED"))
	}
	for range 200 {
		run(t, s, requests...)
		tx := ks.Begin(0)
		first, _ := tx.Expiry([]byte("k0"))
		last, _ := tx.Expiry([]byte("k49"))
		tx.End()
		if first != last {
			t.Fatalf("a batch spans the windows that end at %d and %d", first, last)
		}
	}
}

// panicker runs a command that panics while it holds a lock.
type panicker struct{ exec command.Executor }

func (p *panicker) Execute(tx *engine.Tx, requests []store.Request, out []byte) ([]byte, int) {
	for i, r := range requests {
		if string(r.Args[0]) == "TYPE" {
			tx.Kind(r.Args[1])
			panic("a fault of the program")
		}
		out, _ = p.exec.Execute(tx, requests[i:i+1], out)
	}
	return out, len(requests)
}

// TestAPanicLeavesNoLock fails when a fault in one connection's command stops everybody whose
// keys are in the same stripe, or when an Atomic batch with such a command has done anything.
func TestAPanicLeavesNoLock(t *testing.T) {
	ks, err := engine.New(engine.Options{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	s := local.New(ks, local.NewClockFrom(nil, 0), &panicker{command.Executor{Table: commands}})
	for i := range 6 {
		b := store.Batch{Requests: []store.Request{request(t, "THROTTLE", "a", "9", "1/d"), request(t, "TYPE", "a")}, Atomic: i%2 == 0}
		func() {
			defer func() {
				if recover() == nil || len(b.Out) > 0 {
					t.Errorf("the panic went missing, or there are replies: %q", b.Out)
				}
			}()
			s.Run(&b)
		}()
	}
	if got := run(t, s, request(t, "THROTTLE", "a", "9", "1/d", "0")); !strings.HasPrefix(got, "*5\r\n:1\r\n:9\r\n:6\r\n") {
		t.Errorf("after the panics: %q", got)
	}
}

func TestDatabasesAreApart(t *testing.T) {
	_, s := newStore(t)
	for db := range uint8(engine.Databases) {
		r := request(t, "THROTTLE", "k", "1", "1/d")
		r.DB = db
		if got := run(t, s, r); !strings.HasPrefix(got, "*5\r\n:1\r\n") {
			t.Errorf("database %d: %q", db, got)
		}
	}
}

func TestResetForgetsTheTimeToo(t *testing.T) {
	ks, s := newStore(t)
	s.FreezeClock(limit.MaxTime)
	run(t, s, request(t, "THROTTLE", "k", "1", "1/d"))
	s.Reset()
	s.FreezeClock(5)
	if got := run(t, s, request(t, "THROTTLE", "k", "1", "1/d")); !strings.HasPrefix(got, "*5\r\n:1\r\n") || ks.Latest() != 5 {
		t.Errorf("after the reset: %q at %d", got, ks.Latest())
	}
}

// TestAnAtomicBatchIsOneForEveryone takes from two keys together, with an error and more
// replies between them than a batch may have. It fails when one is left out, when the commands are
// not all at one time, or when somebody sees that only one was taken from.
func TestAnAtomicBatchIsOneForEveryone(t *testing.T) { interleaveAtomicBatches(t, 2) }

func interleaveAtomicBatches(t *testing.T, rounds int) {
	_, s := newStore(t)
	atomically := func(requests ...store.Request) []string {
		b := store.Batch{Requests: requests, Out: []byte("before\r\n"), Atomic: true}
		if !s.Run(&b) || len(b.Requests) != len(requests) {
			t.Errorf("%d of %d commands were run", len(b.Requests), len(requests))
		}
		return strings.Split(string(b.Out), "\r\n")[1:]
	}
	take := []store.Request{request(t, "WINDOW", "a", "1000000", "1ms", "FIXED"), request(t, "THROTTLE", "a", "9", "1/s")}
	for len(take) < 3000 {
		take = append(take, request(t, "INSPECT", "a"))
	}
	take = append(take, request(t, "WINDOW", "b", "1000000", "1ms", "FIXED"))
	look := []store.Request{request(t, "WINDOW", "a", "1000000", "1ms", "0", "FIXED"), request(t, "WINDOW", "b", "1000000", "1ms", "0", "FIXED")}
	var clients sync.WaitGroup
	for range 3 {
		clients.Go(func() {
			for range rounds {
				got := atomically(take...)
				if !strings.HasPrefix(got[6], "-WRONGTYPE") || fmt.Sprint(got[:6]) != fmt.Sprint(got[len(got)-7:len(got)-1]) {
					t.Errorf("%q … %q", got[:7], got[len(got)-7:])
				}
			}
		})
		clients.Go(func() {
			for range 10 * rounds {
				if got := atomically(look...); fmt.Sprint(got[:6]) != fmt.Sprint(got[6:12]) {
					t.Errorf("%q", got)
				}
			}
		})
	}
	clients.Wait()
}
