package local_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// workload has every kind of change. K is a key of any type, N a small number, T milliseconds, M a member, and MANY
// enough members for a collection that is changed by patches.
var workload = strings.Split(`THROTTLE K 10 1/s N|THROTTLE b 100 N 1|THROTTLE b 100 1/m|LEAK K 10 1/s|CL.THROTTLE K 5 1 1|REFUND K N|`+
	`WINDOW K 9 2s N FIXED|WINDOW K 9 2s N SLIDING|WINDOW K 9 2s N LOG|WINDOW g 99 9s N LOG|WINDOW g 50 9s N LOG FORCE|`+
	`REFUND g N|REFUND g N AGE 1s|ACQUIRE K 3 1s ID M|ACQUIRE c 9 5s N ID N|RENEW c N 2s|RELEASE c N|`+
	`POLICY SET p sliding-log 3 5s BAN 1 1s 2s|POLICY SET p concurrency 3 5s BAN 1 1s 2s|POLICY SET q 3 1/s BAN 2 9s 1s|`+
	`POLICY SET q calendar-window 50 day|POLICY DEL q|LIMIT p N N|LIMIT p a N|LIMIT p a 1 ID N|LIMIT q N N|DEL p:a|REFUND p:a N|`+
	`LIMITALL q N 1 token-bucket:9:1/s K 1 sliding-log:9:1s K 1|OVERRIDE SET q N BLOCK FOR 3s|OVERRIDE SET p 10.0.0.0/8 OPEN|OVERRIDE DEL q N|`+
	`SET K M|SET K N PX T|INCR K|INCR n|PEXPIRE n T|APPEND K M|GETDEL K|GET K|MSET K M K N|DEL K K K|UNLINK K n|RENAME K K|PEXPIRE K T|PERSIST K|`+
	`HSET K M M|HSET h MANY|HSET h M M|HDEL h M|PEXPIRE h T|SADD s MANY|SPOP s N|SPOP s 300|RPUSH l MANY|LPOP l N|LTRIM l N 40|LMOVE l K LEFT RIGHT|`+
	`ZADD z MANY|ZADD z N M|ZPOPMIN z N|ZREMRANGEBYRANK z N 100|`+
	`EVAL redis.call('zadd','z',1,ARGV[1]);redis.call('incr','n');redis.call('lpop','l') 0 M|EVAL redis.call('incr','n');error('no') 0`, "|")

// journaled is a store whose checkpoints and journal are in memory.
type journaled struct {
	t     testing.TB
	ks    *engine.Keyspace
	table *command.Table
	*local.Store

	mu      sync.Mutex
	records [][]byte // since the last checkpoint
	chunks  [][]byte
	latest  int64
}

const epoch = 1_800_000_000_000_000_000

func newJournaled(t testing.TB) *journaled {
	j := &journaled{t: t, table: introspect.NewTable(new(introspect.Server))}
	j.restart()
	return j
}

func (j *journaled) Append(record []byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.records = append(j.records, bytes.Clone(record))
}

func (j *journaled) Checkpoint() { j.records = nil }

func (j *journaled) must(err error) {
	if err != nil {
		j.t.Helper()
		j.t.Fatal(err)
	}
}

func (j *journaled) flush() {
	c := j.ks.Cut()
	chunk, _ := c.Append(nil, 1<<30)
	j.chunks, j.latest = append(j.chunks, chunk), c.Latest()
}

// recovered returns the state after a crash that has left n records.
func (j *journaled) recovered(n int) *engine.Keyspace {
	ks, err := engine.New(engine.Options{Shards: 4, Track: true, Unwatched: true})
	j.must(err)
	ks.Advance(j.latest)
	for _, chunk := range j.chunks {
		j.must(ks.Load(chunk))
	}
	for _, record := range j.records[:n] {
		j.must(ks.Replay(record))
	}
	return ks
}

func (j *journaled) restart() {
	j.ks = j.recovered(len(j.records))
	j.ks.SetJournal(j)
	j.ks.TrackPatches()
	j.Store = local.New(j.ks, local.NewClockFrom(nil, 0), &command.Executor{Table: j.table})
	j.FreezeClock(epoch)
}

// hash covers the keys and policies at a time.
func (j *journaled) hash(ks *engine.Keyspace, now int64) uint64 {
	ks.Advance(now)
	view, err := ks.Freeze()
	j.must(err)
	defer view.Close()
	return view.Hash()
}

// compare fails unless a crash now would lose nothing.
func (j *journaled) compare(when string) {
	replayed := j.recovered(len(j.records))
	if j.hash(replayed, 0) == j.hash(j.ks, 0) {
		return
	}
	only := map[string]int{}
	for sign, ks := range map[int]*engine.Keyspace{+1: replayed, -1: j.ks} {
		all, _ := ks.Dump().Append(nil, 1<<30)
		j.must(engine.VisitChunk(all, func(c *engine.Change) error {
			if c.Op != engine.OpPut {
				only[fmt.Sprintf("policy %q\n", c.Key)] += sign
				return nil
			}
			only[fmt.Sprintf("db%d %q %x\n", c.DB, c.Key, limit.AppendValue(nil, &c.Value))] += sign
			return nil
		}))
	}
	maps.DeleteFunc(only, func(_ string, n int) bool { return n == 0 })
	j.t.Fatalf("%s: replayed (1) up to %d, live (-1) up to %d:\n%v", when, replayed.Latest(), j.ks.Latest(), only)
}

// run runs commands as a pipeline, or as a transaction.
func (j *journaled) run(r *rand.Rand, atomic bool, lines ...string) string {
	b := store.Batch{Atomic: atomic}
	db := uint8(r.IntN(9) / 8)
	for _, line := range lines {
		var text []byte
		for word := range strings.FieldsSeq(line) {
			switch word {
			case "K":
				word = fmt.Sprint("k", r.IntN(8))
			case "N":
				word = strconv.Itoa(1 + r.IntN(4))
			case "T":
				word = strconv.Itoa(1 + r.IntN(9000))
			case "M":
				word = fmt.Sprintf("%060d", r.IntN(500))
			case "MANY":
				for word = ""; len(text) < 12000; {
					text = fmt.Appendf(text, "%d %060d ", r.IntN(500), r.IntN(500))
				}
			}
			text = append(append(text, word...), ' ')
		}
		args := bytes.Fields(text)
		cmd, wrong := j.table.Find(args)
		if cmd == nil {
			panic(wrong)
		}
		b.Atomic = b.Atomic || cmd.Flags&command.Atomic != 0
		b.Requests = append(b.Requests, store.Request{Args: args, Cmd: cmd.Index(), DB: db, Proto: 2})
	}
	j.Run(&b)
	return string(b.Out)
}

func TestACrashLeavesNoOverrideThatIsListedButNotEnforced(t *testing.T) {
	for n, more := 1, true; more; n++ {
		r, j := rand.New(rand.NewPCG(1, 0)), newJournaled(t)
		j.run(r, false, "POLICY SET p 9 1/s", "OVERRIDE SET p 10.0.0.0/8 BLOCK")
		j.records, more = j.records[:n], n < len(j.records)
		j.restart()
		reply := j.run(r, false, "OVERRIDE LIST p", "LIMIT p k FROM 10.1.1.1")
		if listed, blocked := strings.Contains(reply, "10.0.0.0/8"), strings.Contains(reply, "blocked"); listed != blocked || (!more && !blocked) {
			t.Errorf("after %d records: %q", n, reply)
		}
	}
}

func TestTheJournalHasTheChangeAndNotTheValue(t *testing.T) {
	for _, atomic := range []bool{false, true} {
		r, j := rand.New(rand.NewPCG(1, 0)), newJournaled(t)
		j.run(r, false, "POLICY SET p sliding-log 999 1h BAN 1 1s 1s")
		for i := range int64(500) {
			j.FreezeClock(epoch + i*1e6)
			j.run(r, false, "LIMIT p a", "ACQUIRE c 999 1h ID M", "ZADD z N M", "HSET h M M", "SADD s M", "RPUSH l M")
		}
		for _, line := range []string{"LIMIT p a", "LIMIT p a 999", "ACQUIRE c 999 1h ID x", "ZADD z 1 x", "HSET h x 1", "SADD s x", "LPOP l", "PEXPIRE z T"} {
			j.flush()
			j.run(rand.New(rand.NewPCG(1, 0)), atomic, line)
			if n := len(bytes.Join(j.records, nil)); n <= 8 || n > 100 {
				t.Errorf("%s (atomic: %v) journals %d bytes", line, atomic, n)
			}
		}
	}
}

// FuzzReplay wants an error, or a state that can be checkpointed and loaded.
func FuzzReplay(f *testing.F) {
	r, j := rand.New(rand.NewPCG(1, 0)), newJournaled(f)
	j.run(r, false, "WINDOW g 99 9s 9 LOG", "ACQUIRE c 9 5s ID 1", "RPUSH l MANY", "POLICY SET p sliding-log 3 5s BAN 1 1s 2s", "LIMIT p a 3")
	j.flush()
	for i, line := range workload {
		if !strings.Contains(line, "MANY") {
			j.run(r, i%5 == 0, line)
		}
	}
	for _, record := range j.records {
		f.Add(record)
	}
	f.Fuzz(func(t *testing.T, record []byte) {
		crashed := &journaled{t: t, chunks: j.chunks[:len(j.chunks):len(j.chunks)], latest: j.latest}
		crashed.ks = crashed.recovered(0)
		if crashed.ks.Replay(record) == nil {
			crashed.flush()
			crashed.recovered(0)
		}
	})
}
