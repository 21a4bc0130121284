//go:build !race

package values_test

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/resp"
)

// workload keeps a value at its size. In a command, NEW is the number of the step, OLD that of the oldest member,
// and ID a scattered name.
type workload struct{ name, add, step string }

var workloads = []workload{
	{"zset", "ZADD k NEW ID", "ZREMRANGEBYSCORE k 0 OLD; ZCARD k; ZADD k NEW ID; PEXPIRE k 3600000"},
	{"hash", "HSET k NEW ID", "HDEL k OLD; HSET k NEW ID; PEXPIRE k 3600000"},
	{"set", "SADD k NEW", "SREM k OLD; SADD k NEW; PEXPIRE k 3600000"},
	{"list", "LPUSH k ID", "RPOP k; LPUSH k ID; PEXPIRE k 3600000"},
	{"string", "APPEND k ID", "STRLEN k; PEXPIRE k 3600000"},
	{"log", "WINDOW k 1000000 1d LOG", "REFUND k 1; WINDOW k 1000000 1d LOG"},
	{"leases", "ACQUIRE k 1000000 1d id NEW", "RELEASE k OLD; ACQUIRE k 1000000 1d id NEW"},
}

// sized runs a workload as a default node does, or as a Raft leader.
type sized struct {
	batch []store.Request // reused, as a connection reuses its batch

	t        testing.TB
	ks       *engine.Keyspace
	overlay  *engine.Overlay
	executor *command.Executor
	tx       engine.Tx
	raft     bool
	size, at int

	commands     [][][]byte
	new, old, id []byte // words of commands
	exec         command.Transaction
	out, effects []byte
}

func newSized(t testing.TB, w workload, size int, raft bool) *sized {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := &sized{
		t: t, ks: ks, overlay: ks.NewOverlay(), executor: &command.Executor{Table: introspect.NewTable(nil)}, size: size,
		new: make([]byte, 13), old: make([]byte, 13), id: make([]byte, 20),
	}
	s.parse(w.add)
	for range size {
		s.step("plain")
	}
	s.parse(w.step)
	s.raft = raft
	return s
}

func (s *sized) parse(commands string) {
	s.commands = nil
	for line := range strings.SplitSeq(commands, ";") {
		args := bytes.Fields([]byte(line))
		for i, arg := range args {
			if word, ok := map[string][]byte{"NEW": s.new, "OLD": s.old, "ID": s.id}[string(arg)]; ok {
				args[i] = word
			}
		}
		s.commands = append(s.commands, args)
	}
}

func (s *sized) run(args [][]byte) {
	cmd, now := s.executor.Table.Called(args), 1.7e18+int64(s.at)*1e6
	execute := func(tx *engine.Tx) bool {
		s.batch = append(s.batch[:0], store.Request{Args: args, Cmd: cmd.Index(), Proto: resp.RESP2})
		s.out, _ = s.executor.Execute(tx, s.batch, s.out[:0])
		return true
	}
	switch {
	case s.raft:
		execute(s.overlay.Begin(now))
		s.effects = s.overlay.Append(s.effects[:0])
		if err := s.ks.Apply(now, s.effects); err != nil {
			s.t.Fatal(err)
		}
	case cmd.Flags&command.Atomic != 0:
		s.ks.Atomic(s.overlay, now, execute)
	default:
		s.ks.BeginInto(&s.tx, now)
		execute(&s.tx)
		s.tx.End()
	}
	if bytes.IndexByte(s.out, '-') >= 0 {
		s.t.Fatalf("%q: %q", args, s.out)
	}
}

func digits(word []byte, n uint64) {
	for i := len(word) - 1; i >= 0; i, n = i-1, n/10 {
		word[i] = '0' + byte(n%10)
	}
}

var watchKey = bytes.Fields([]byte("WATCH k"))

func (s *sized) step(mode string) {
	s.at++
	digits(s.new, uint64(1e12+s.at+s.size))
	digits(s.old, uint64(1e12+s.at))
	digits(s.id, uint64(s.at)*0x9e3779b97f4a7c15)
	if mode == "plain" {
		for _, args := range s.commands {
			s.run(args)
		}
		return
	}
	s.exec.Reset()
	if mode == "watch" {
		s.run(watchKey)
		s.exec.Watched(0, watchKey[1], bytes.Clone(bytes.Fields(s.out)[2]))
	}
	for _, args := range s.commands {
		s.exec.Queued(0, resp.RESP2, args, s.executor.Table.Called(args).Index())
	}
	s.run(s.exec.Args())
}

// allocated returns the bytes that a step allocates.
func (s *sized) allocated(mode string) uint64 {
	const steps = 100
	var before, after runtime.MemStats
	s.step(mode)
	runtime.ReadMemStats(&before)
	for range steps {
		s.step(mode)
	}
	runtime.ReadMemStats(&after)
	return (after.TotalAlloc - before.TotalAlloc) / steps
}

func BenchmarkBySize(b *testing.B) {
	for _, w := range workloads {
		for _, node := range []string{"default", "raft"} {
			for _, mode := range []string{"plain", "multi", "watch"} {
				for _, size := range []int{100, 10_000, 100_000} {
					if w.name == "leases" {
						size = min(size, limit.MaxLeases)
					}
					b.Run(fmt.Sprintf("%s/%s/%s/%d", w.name, node, mode, size), func(b *testing.B) {
						s := newSized(b, w, size, node == "raft")
						b.ReportAllocs()
						for b.Loop() {
							s.step(mode)
						}
					})
				}
			}
		}
	}
}
