package values_test

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/resp"
)

// TestRepliesOfRedis sends the commands of testdata/redis.txt, one after the other, and wants
// the replies of a real Redis 7.0.15, which stand beside them. `make diff` compares new ones
// each time.
func TestRepliesOfRedis(t *testing.T) {
	run := newNode(t, 0)
	file, err := os.ReadFile("testdata/redis.txt")
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for line := range strings.Lines(string(file)) {
		n++
		call, want, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		var args [][]byte
		for rest := call; rest != ""; rest = strings.TrimPrefix(rest, " ") {
			word, err := strconv.QuotedPrefix(rest)
			if err != nil {
				t.Fatalf("line %d: %v", n, err)
			}
			text, _ := strconv.Unquote(word)
			args, rest = append(args, []byte(text)), rest[len(word):]
		}
		if got := run(args); strconv.Quote(got) != want {
			t.Errorf("line %d: %s\n got %q\nwant %s", n, call, got, want)
		}
	}
}

// maxMemory is that of every node.
const maxMemory = 64 << 20

// newNode returns what runs a command on a keyspace of its own.
func newNode(t *testing.T, maxOutput int) func(args [][]byte) string {
	return newNodeOf(t, maxOutput, resp.RESP2)
}

func newNodeOf(t *testing.T, maxOutput int, proto uint8) func(args [][]byte) string {
	ks, err := engine.New(engine.Options{MaxMemory: maxMemory})
	if err != nil {
		t.Fatal(err)
	}
	table := introspect.NewTable(nil)
	s := local.New(ks, local.NewClockFrom(nil, 1.7e18), &command.Executor{Table: table, MaxOutput: maxOutput})
	s.FreezeClock(1.7e18) // EXPIRE with GT compares times
	return func(args [][]byte) string {
		cmd, refusal := table.Find(args)
		if string(args[0]) == "EXEC" { // whose words a session has made
			cmd = table.Called(args)
		}
		if cmd == nil {
			return "-" + refusal + "\r\n"
		}
		b := store.Batch{Requests: []store.Request{{Args: args, Cmd: cmd.Index(), Proto: proto}}, Atomic: cmd.Flags&command.Atomic != 0}
		s.Run(&b)
		return string(b.Out)
	}
}

// TestIncrex has what Redis 8.8 documents; make diff asks an older one, which lacks the command.
func TestIncrex(t *testing.T) {
	for _, test := range []struct{ before, call, want string }{
		{"", "INCREX k", "*2|:1|:1|"},
		{"SET k 100", "INCREX k BYINT -10", "*2|:90|:-10|"},
		{"SET k 1.5", "INCREX k", "-ERR value is not an integer or out of range|"},
		{"RPUSH k 1", "INCREX k", "-WRONGTYPE Operation against a key holding the wrong kind of value|"},
		{"SET k 1.5", "INCREX k BYFLOAT 0.25", "*2|,1.75|,0.25|"},
		{"SET k 2", "INCREX k BYFLOAT 1", "*2|,3|,1|"},
		{"", "INCREX k BYFLOAT 6e-18", "*2|,0.00000000000000001|,0.00000000000000001|"},
		{"", "INCREX k BYFLOAT 1e-4950", "*2|,0|,0|"},
		{"", "INCREX k BYFLOAT 1e-4951", "-ERR value is not a valid float|"},
		{"SET k 2", "INCREX k BYFLOAT inf", "-ERR increment would produce NaN or Infinity|"},
		{"SET k 99", "INCREX k BYINT 5 UBOUND 100", "*2|:99|:0|"},
		{"SET k 99", "INCREX k BYINT 5 UBOUND 100 SATURATE", "*2|:100|:1|"},
		{"SET k 9.50", "INCREX k BYFLOAT 1 UBOUND 10", "*2|,9.5|,0|"},
		{"SET k 9.5", "INCREX k BYFLOAT 1 UBOUND 10 SATURATE", "*2|,10|,0.5|"},
		{"SET k 9223372036854775807", "INCREX k", "*2|:9223372036854775807|:0|"},
		{"SET k 9223372036854775800", "INCREX k BYINT 10 SATURATE", "*2|:9223372036854775807|:7|"},
		{"SET k -9223372036854775807", "INCREX k BYINT -10 UBOUND 0 SATURATE", "*2|:-9223372036854775808|:-1|"},
		{"SET k -9223372036854775807", "INCREX k LBOUND 9 SATURATE", "-ERR increment or decrement would overflow|"},
		{"", "INCREX k LBOUND 2 UBOUND 1", "-ERR LBOUND can't be greater than UBOUND|"},
		{"", "INCREX k BYFLOAT 1 LBOUND inf SATURATE", "-ERR LBOUND can't be greater than UBOUND|"},
		{"", "INCREX k BYFLOAT 1 UBOUND -inf SATURATE", "-ERR LBOUND can't be greater than UBOUND|"},
		{"", "INCREX k BYFLOAT 1 LBOUND inf UBOUND inf SATURATE", "-ERR applied increment would be Infinity|"},
		{"", "INCREX k BYFLOAT 1 LBOUND inf UBOUND inf", "*2|,0|,0|"},
		{"", "INCREX k BYFLOAT 1 LBOUND -inf", "*2|,1|,1|"},
		{"", "INCREX k BYFLOAT 1 UBOUND inf", "*2|,1|,1|"},
		{"", "INCREX k BYINT 1 BYFLOAT 1", "-ERR syntax error|"},
		{"", "INCREX k ENX", "-ERR syntax error|"},
		{"", "INCREX k PERSIST ENX", "-ERR syntax error|"},
		{"", "INCREX k EX 0", "-ERR invalid expire time in 'increx' command|"},
	} {
		run := newNodeOf(t, 0, resp.RESP3)
		if test.before != "" {
			run(words(strings.Fields(test.before)...))
		}
		if got := strings.ReplaceAll(run(words(strings.Fields(test.call)...)), "\r\n", "|"); got != test.want {
			t.Errorf("%s, %s: %s, want %s", test.before, test.call, got, test.want)
		}
	}
	for _, test := range []struct{ before, call, ttl string }{
		{"SET k 1 EX 500", "INCREX k", "500"},
		{"SET k 1 EX 500", "INCREX k EX 60", "60"},
		{"SET k 1 EX 500", "INCREX k EX 60 ENX", "500"},
		{"SET k 1", "INCREX k EX 60 ENX", "60"},
		{"SET k 1 EX 500", "INCREX k PERSIST", "-1"},
		{"SET k 1 EX 500", "INCREX k UBOUND 1 EX 60", "500"},
		{"SET k 1 EX 500", "INCREX k UBOUND 1 EX 60 SATURATE", "60"},
	} {
		run := newNode(t, 0)
		run(words(strings.Fields(test.before)...))
		run(words(strings.Fields(test.call)...))
		if got := run(words("TTL", "k")); got != ":"+test.ttl+"\r\n" {
			t.Errorf("%s, %s: TTL is %q, want %s", test.before, test.call, got, test.ttl)
		}
	}
}

// TestAScriptMakesALongList pushes a million elements, as the moving windows of some libraries
// do for a request of that cost. The work must not grow with what is in the list already: then
// the script is stopped, for it runs too long.
func TestAScriptMakesALongList(t *testing.T) {
	const script = `
		local entries = {}
		for i = 1, 5000 do entries[i] = 1700000000.25 end
		for i = 1, 200 do redis.call(ARGV[1], KEYS[1], unpack(entries)) end
		return redis.call('LLEN', KEYS[1])`
	run := newNode(t, 0)
	for _, push := range []string{"LPUSH", "RPUSH"} {
		if got := run(words("EVAL", script, "1", push, push)); got != ":1000000\r\n" {
			t.Errorf("%s: %q", push, got)
		}
	}
}

func words(args ...string) (all [][]byte) {
	for _, word := range args {
		all = append(all, []byte(word))
	}
	return all
}
