// Package served tests borrow through its exported API, with a real server. In that package's folder, these tests
// would put the server's dependencies into the go.sum of every user.
package served

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	. "github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/embedded"
)

// executor is the part of an embedded server's direct transport that runs any command.
type executor interface {
	Exec(ctx context.Context, dst []byte, args ...[]byte) ([]byte, error)
}

// world is a real server behind a network, in the virtual time of synctest.
type world struct {
	t      testing.TB
	server executor
	admin  *redis.Client // for STATS, which needs a connection

	mu       sync.Mutex
	rng      *rand.Rand
	oneWay   time.Duration
	faults   int // percent of messages that are lost, late or repeated, each
	down     bool
	commands int64
	pending  sync.WaitGroup
}

func newWorld(t testing.TB, seed uint64, setup ...string) *world {
	server, err := embedded.Start(t.Context(), embedded.Config{Durability: embedded.DurabilityNone, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	w := &world{t: t, server: server.Direct().(executor), rng: rand.New(rand.NewPCG(seed, 24)), oneWay: 500 * time.Microsecond}
	// go-redis resolves a host name even with a Dialer, and the resolver cannot be shared among synctest bubbles.
	w.admin = redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Dialer: server.Dial, Protocol: 2})
	t.Cleanup(func() { _ = w.admin.Close() })
	for _, line := range setup {
		w.must(line)
	}
	return w
}

func (w *world) must(line string) {
	if e, ok := w.run(strings.Fields(line)).(Refusal); ok {
		w.t.Fatalf("%s: %s", line, e)
	}
}

// run runs a command at once.
func (w *world) run(words []string) any {
	args := make([][]byte, len(words))
	for i := range words {
		args[i] = []byte(words[i])
	}
	out, err := w.server.Exec(context.Background(), nil, args...)
	if err != nil {
		w.t.Errorf("%s: %v", words, err)
		return nil
	}
	return decode(bufio.NewReaderSize(bytes.NewReader(out), 16))
}

func decode(r *bufio.Reader) any {
	line, _ := r.ReadString('\n')
	text := line[1 : len(line)-2]
	n, _ := strconv.ParseInt(text, 10, 64)
	switch {
	case line[0] == '-':
		return Refusal(text)
	case line[0] == '+':
		return text
	case line[0] == ':':
		return n
	case n < 0:
		return nil
	case line[0] == '$':
		line, _ = r.ReadString('\n')
		return line[:n]
	}
	list := make([]any, n)
	for i := range list {
		list[i] = decode(r)
	}
	return list
}

func (w *world) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// fault draws whether a fault happens, and a delay for it.
func (w *world) fault() (bool, time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(100) < w.faults, time.Duration(w.rng.Int64N(int64(800 * time.Millisecond)))
}

func (w *world) send(ctx context.Context, commands [][]string) (replies []any) {
	var down bool
	var oneWay time.Duration
	w.set(func() { down, oneWay, w.commands = w.down, w.oneWay, w.commands+int64(len(commands)) })
	travel := func() bool {
		lost, _ := w.fault()
		late, delay := w.fault()
		if !late {
			delay = 0
		}
		<-time.After(oneWay + delay)
		return !lost && !down
	}
	if again, delay := w.fault(); again {
		w.pending.Go(func() {
			<-time.After(delay)
			for _, words := range commands {
				w.run(words)
			}
		})
	}
	if !travel() {
		return nil
	}
	for _, words := range commands {
		replies = append(replies, w.run(words))
	}
	if !travel() || ctx.Err() != nil {
		return nil
	}
	return replies
}

// limit asks the server, as a client does after Take has returned false.
func (w *world) limit(r *Request) bool {
	w.set(func() { w.commands++ })
	words := []string{"LIMIT", r.Policy, r.Key.Key, strconv.FormatInt(r.Cost, 10)}
	if r.From != "" {
		words = append(words, "FROM", r.From)
	}
	reply, _ := w.run(words).([]any)
	return len(reply) > 0 && reply[0] == int64(1)
}

// keyInfo holds fields of INSPECT.
type keyInfo struct {
	Used, Remaining, Lent, Loans int64

	ResetMs int64 `json:"reset_ms"`
	BanMs   int64 `json:"banned_ms"`
}

// policyStats holds fields of STATS.
type policyStats struct {
	Allowed, Refused, Units, Borrows, Lost, Lent, Spent, Returned int64
}

func (w *world) inspect(key string) keyInfo    { return queryMap[keyInfo](w, "INSPECT", key) }
func (w *world) stats(name string) policyStats { return queryMap[policyStats](w, "STATS", name) }

// queryMap runs a command that replies with a map, and fills a struct from it. A nil reply leaves it zero.
func queryMap[T any](w *world, args ...any) (record T) {
	reply, err := w.admin.Do(w.t.Context(), args...).Slice()
	if err != nil && !errors.Is(err, redis.Nil) {
		w.t.Fatalf("%s: %v", args, err)
	}
	fields := map[string]any{}
	for pair := range slices.Chunk(reply, 2) {
		fields[pair[0].(string)] = pair[1]
	}
	text, err := json.Marshal(fields)
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	if err != nil {
		w.t.Fatalf("%s: %v", args, err)
	}
	return record
}

// outcome counts the requests of a run. wrong is how many more a server without loans would have allowed.
type outcome struct {
	requests, local, commands, wrong int64
	used, over                       int64 // tokens
}

// reference is a bucket that is charged at the instant of each use.
type reference struct {
	mu     sync.Mutex
	limit  limit.BucketLimit
	bucket limit.Bucket
	exact  limit.Bucket // decides all requests by itself
	outcome
}

func (ref *reference) record(cost int64, allowed, local bool) {
	ref.mu.Lock()
	defer ref.mu.Unlock()
	ref.requests++
	if local {
		ref.local++
	}
	now := time.Now().UnixNano()
	var r limit.Result
	ref.exact, r = ref.limit.Decide(ref.exact, cost, limit.Consume, now)
	ref.wrong += r.Allowed
	if !allowed {
		return
	}
	ref.wrong--
	_, r = ref.limit.Decide(ref.bucket, cost, limit.Peek, now)
	ref.bucket, _ = ref.limit.Decide(ref.bucket, cost, limit.Force, now)
	ref.used += cost
	ref.over += cost * (1 - r.Allowed)
}

// phase is a Poisson load on the key api:k, spread over the borrowers.
type phase struct {
	length    time.Duration
	perSecond float64
	maxCost   int64 // costs are 1 … this; 0: 1
	skewed    bool  // borrower i gets a share of about 1/i
}

// drive runs a phase, and returns its counts.
func (w *world) drive(fleet []*Borrower, ref *reference, rng *rand.Rand, p phase) outcome {
	ref.outcome = outcome{}
	w.set(func() { w.commands = 0 })
	var asking sync.WaitGroup
	for end := time.Now().Add(p.length); time.Now().Before(end); {
		<-time.After(time.Duration(rng.ExpFloat64() / p.perSecond * 1e9))
		n := len(fleet)
		if p.skewed {
			n = 1 + rng.IntN(1+rng.IntN(1+rng.IntN(n)))
		}
		r := Request{Key: Key{Policy: "api", Key: "k"}, Cost: 1 + rng.Int64N(max(p.maxCost, 1))}
		if fleet[rng.IntN(n)].Take(&r) {
			ref.record(r.Cost, r.Allowed > 0, true)
			continue
		}
		asking.Go(func() {
			<-time.After(w.oneWay)
			ref.record(r.Cost, w.limit(&r), false)
		})
	}
	asking.Wait()
	w.set(func() { ref.commands = w.commands })
	return ref.outcome
}

// fleet starts n borrowers, which end with the test.
func (w *world) fleet(n int) []*Borrower {
	all := make([]*Borrower, n)
	for i := range all {
		all[i] = New(w.send)
	}
	w.t.Cleanup(func() {
		for _, b := range all {
			b.Close()
		}
		w.pending.Wait()
	})
	return all
}
