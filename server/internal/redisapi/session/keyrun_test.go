package session

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/command"
)

const slidingLog = "ZREMRANGEBYSCORE k 0 1;ZRANGE k 0 -1;ZADD k 2 m;EXPIRE k 60;"

func splitCommands(pipeline string) []string {
	return strings.Split(strings.TrimSuffix(pipeline, ";"), ";")
}

func TestBatchesEndBetweenKeyRuns(t *testing.T) {
	for _, c := range []struct {
		raft     bool
		pipeline string
		want     []int
	}{
		{false, slidingLog, []int{4}},
		{false, "ZADD k 2 m;ZRANGEBYSCORE k 0 9", []int{2}},
		{false, "LRANGE k 0 -1;LREM k 0 a;RPUSH k a", []int{3}},
		{false, "EXISTS k;HGETALL k;DEL k", []int{3}},
		{false, "GET a;GET b;" + slidingLog + "GET c;GET d", []int{2, 4, 2}},
		{false, slidingLog + "SMEMBERS s;SADD s a", []int{4, 2}},
		{false, strings.Repeat(slidingLog, 4), []int{16}},
		{false, "GET a;" + strings.Repeat("LPOS k a;", 16) + "GET a", []int{1, 16, 1}},

		// A long run has one slow command in each batch.
		{false, strings.Repeat("LPOS k a;", 17), slices.Repeat([]int{1}, 17)},
		{false, strings.Repeat(slidingLog, 5), []int{1, 4, 4, 4, 4, 3}},
		{false, "SMEMBERS k;" + strings.Repeat("SADD k a;", 20), []int{16, 5}},

		// These are not key runs.
		{false, "ZADD a 1 m;ZRANGE b 0 -1;ZADD a 2 m", []int{1, 1, 1}},
		{false, "EXISTS k a;HGETALL k;DEL k a", []int{1, 1, 1}},
		{false, "THROTTLE k 1 1/s;HGETALL k;KEYS k;GET k;MSET k v;GET k", []int{1, 1, 1, 1, 1, 1}},
		{false, "ZADD k 1 m;ZRANGE k;ZRANGE k 0 -1", []int{1, 1}},

		{true, slidingLog, []int{4}},
		{true, "EVAL x 0;GET a;" + slidingLog + "EVAL x 0;EVAL x 0", []int{2, 4, 2}},
		{true, "EVAL x 0;" + slidingLog, []int{1, 4}},
		{true, "GET a;MSET a 1;" + slidingLog, []int{2, 4}},
	} {
		s, f, server := newSession("")
		if c.raft {
			fullCluster{}.attach(server)
		}
		send(s, splitCommands(c.pipeline)...)
		if !slices.Equal(f.batches, c.want) {
			t.Errorf("raft %v, %s: batches %v, want %v", c.raft, c.pipeline, f.batches, c.want)
		}
	}
}

func TestAnEventLoopHandsOverAWholeKeyRun(t *testing.T) {
	s, f, _ := newSession("")
	commands := splitCommands("GET a;" + slidingLog)
	for i, command := range commands[:3] {
		if taken := s.Command(words(command), false); taken != (i < 2) {
			t.Fatalf("%s: taken is %v", command, taken)
		}
	}
	out, _, end := s.Flush(nil, true)
	var blocked wouldBlockError
	if !errors.As(end, &blocked) || blocked.Late() != 0 || len(out) > 0 {
		t.Fatalf("the event loop has replied %q, and ended with %v", out, end)
	}
	send(s, commands...)
	if want := []int{1, 4}; !slices.Equal(f.batches, want) {
		t.Errorf("batches %v, want %v", f.batches, want)
	}
}

// The padding moves the run across every boundary between two prefetches.
func TestAKeyRunHoldsItsLock(t *testing.T) {
	server := newNode(t).server
	run := slices.Repeat([]string{"INCR k"}, command.MaxKeyRun)
	var clients sync.WaitGroup
	for id := range uint64(4) {
		clients.Go(func() {
			s := New(server, Info{ID: 2 + id})
			for i := range 1000 {
				padding := slices.Repeat([]string{fmt.Sprint("INCR other", id)}, i%engine.MaxAhead)
				out, _ := send(s, slices.Concat(padding, run)...)
				counts := strings.Fields(strings.ReplaceAll(out, ":", ""))[len(padding):]
				first, _ := strconv.Atoi(counts[0])
				if counts[len(run)-1] != strconv.Itoa(first+len(run)-1) {
					t.Errorf("after %d other commands, another client has interrupted the run: %v", len(padding), counts)
					return
				}
			}
		})
	}
	clients.Wait()
}

// DEL also looks for a key's grants and saved counts, which must not release the key's lock.
func TestDeletingTheKeyDoesNotInterruptItsRun(t *testing.T) {
	server := newNode(t).server
	run := splitCommands("DEL k;INCR k;DEL k;EXISTS k;INCR k;PEXPIRE k 0;INCR k;TYPE k;GETDEL k;MGET k;INCR k;UNLINK k")
	want, _ := send(New(server, Info{ID: 2}), run...)
	var clients sync.WaitGroup
	for id := range uint64(4) {
		clients.Go(func() {
			s := New(server, Info{ID: 3 + id})
			for range 1000 {
				if got, _ := send(s, run...); got != want {
					t.Errorf("replies %q, want %q", got, want)
					return
				}
			}
		})
	}
	clients.Wait()
}
