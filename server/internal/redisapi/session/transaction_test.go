package session

import (
	"strings"
	"testing"
)

func TestTransactions(t *testing.T) {
	for name, c := range map[string]struct{ lines, want []string }{
		"runs all at EXEC": {
			[]string{"MULTI", "INCR a", "PING", "SELECT 1", "INCR a", "GET a", "EXEC", "GET a", "SELECT 0", "GET a"},
			[]string{"+OK", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", "+QUEUED", "*5 :1 +PONG +OK :1 $1 1", "$1 1", "+OK", "$1 1"},
		},
		"goes on after an error of a command": {
			[]string{"SET s x", "multi", "INCR s", "INCR n", "exec"},
			[]string{"+OK", "+OK", "+QUEUED", "+QUEUED", "*2 -ERR value is not an integer or out of range :1"},
		},
		"runs nothing if a command cannot be run": {
			[]string{"MULTI", "INCR n", "NOPE", "INCR", "EXEC", "EXISTS n"},
			[]string{"+OK", "+QUEUED", "-ERR unknown command 'NOPE', with args beginning with: ", "-ERR wrong number of arguments for 'incr' command",
				"-EXECABORT Transaction discarded because of previous errors.", ":0"},
		},
		"runs nothing after DISCARD and RESET": {
			[]string{"MULTI", "INCR n", "DISCARD", "MULTI", "INCR n", "RESET", "EXISTS n", "EXEC", "DISCARD"},
			[]string{"+OK", "+QUEUED", "+OK", "+OK", "+QUEUED", "+RESET", ":0", "-ERR EXEC without MULTI", "-ERR DISCARD without MULTI"},
		},
		"knows no other transaction within it": {
			[]string{"MULTI", "WATCH a", "INCR n", "EXEC", "MULTI", "MULTI", "EXEC"},
			[]string{"+OK", "-ERR WATCH inside MULTI is not allowed", "+QUEUED", "*1 :1", "+OK", "-ERR MULTI calls can not be nested", "*0"},
		},
		"runs if what is watched stays": {
			[]string{"SET a 1", "WATCH a b", "MULTI", "INCR a", "EXEC", "MULTI", "GET a", "EXEC"},
			[]string{"+OK", "+OK", "+OK", "+QUEUED", "*1 :2", "+OK", "+QUEUED", "*1 $1 2"},
		},
		"runs nothing if it changes": {
			[]string{"WATCH a", "SET a 1", "MULTI", "INCR a", "EXEC", "GET a", "WATCH a", "INCR a", "UNWATCH", "MULTI", "EXEC"},
			[]string{"+OK", "+OK", "+OK", "+QUEUED", "*-1", "$1 1", "+OK", ":2", "+OK", "+OK", "*0"},
		},
		"runs after RESET, whatever was watched before": {
			[]string{"WATCH a", "SET a 1", "RESET", "MULTI", "INCR a", "EXEC"},
			[]string{"+OK", "+OK", "+RESET", "+OK", "+QUEUED", "*1 :2"},
		},
		"stays in its database if nothing is run": {
			[]string{"WATCH a", "SET a 1", "MULTI", "SELECT 1", "EXEC", "GET a"},
			[]string{"+OK", "+OK", "+OK", "+QUEUED", "*-1", "$1 1"},
		},
		"has limiters too": {
			[]string{"DEBUG CLOCK 1000000000", "MULTI", "THROTTLE k 10 1 4", "THROTTLE k 10 1 7", "EXEC"},
			[]string{"+OK", "+OK", "+QUEUED", "+QUEUED", "*2 *5 :1 :10 :6 :0 :4000 *5 :0 :10 :6 :1000 :4000"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newNode(t)
			for i, line := range c.lines {
				got, _ := send(s, line)
				if got := strings.ReplaceAll(strings.TrimSuffix(got, "\r\n"), "\r\n", " "); got != c.want[i] {
					t.Errorf("%s: %q, want %q", line, got, c.want[i])
				}
			}
		})
	}
}

// TestMessagesOfTransactions: subscribers hear of a change when they can read it, and never of one
// that was not made.
func TestMessagesOfTransactions(t *testing.T) {
	s := newNode(t)
	reader, subscriber := New(s.server, Info{ID: 2}), New(s.server, Info{ID: 3})
	read := ""
	s.server.Messages.Wake = func(uint64) bool {
		read, _ = send(reader, "GET a")
		return true
	}
	send(subscriber, "SUBSCRIBE c")
	send(s, "WATCH a", "SET a 1", "MULTI", "PUBLISH c 2", "SET a 2", "EXEC")
	if got, _ := subscriber.Messages(nil); len(got) > 0 {
		t.Errorf("a transaction that did not run has sent %q", got)
	}
	got, _ := send(s, "MULTI", "PUBLISH c 3", "SET a 3", "EXEC")
	if want := "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n+OK\r\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got, _ := subscriber.Messages(nil); !strings.HasSuffix(string(got), "$1\r\n3\r\n") || read != "$1\r\n3\r\n" {
		t.Errorf("the message was %q, and then a was %q", got, read)
	}
}
