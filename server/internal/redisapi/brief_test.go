package redisapi

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/resptest"
)

// TestWhatTakesLongGoesOnElsewhere sends pipelines to an event loop, which tries scripts and
// transactions and gives up those that take long. Everything is run once, in order.
func TestWhatTakesLongGoesOnElsewhere(t *testing.T) {
	s := start(t, nil)
	const (
		long    = `EVAL "for i = 1, 10000 do redis.call('INCR', KEYS[1]) end return redis.call('INCR', KEYS[1])" 1 `
		short   = `EVAL "return redis.call('INCR', KEYS[1])" 1 `
		members = `EVAL "redis.call('SADD', KEYS[1], 'a') return redis.call('SMEMBERS', KEYS[1])" 1 `
	)
	// # is the number of the round, which is also what a counter has then.
	commands := []struct{ line, want string }{
		{"INCR a", ":#"},
		{"", ""},
		{short + "b", ":#"},
		{"MULTI", "+OK"}, {"INCR c", "+QUEUED"}, {"GET c", "+QUEUED"}, {"EXEC", "[:# #]"},
		{"   ", ""},
		{long + "d#", ":10001"},
		{"INCR e", ":#"},
		{"MULTI", "+OK"}, {"INCR f", "+QUEUED"}, {short + "g", "+QUEUED"}, {"EXEC", "[:# :#]"},
		{members + "h", "[a]"},
		{"ECHO end", "end"},
	}
	var c *client
	for round := 1; round <= 60; round++ {
		if round%20 == 1 { // after each move, a connection stays away from the loops for longer
			c = dial(t, s.Addrs()[0])
		}
		request, want, got := "", "", ""
		for _, command := range commands {
			request += strings.ReplaceAll(command.line, "#", strconv.Itoa(round)) + "\r\n"
			if command.want != "" {
				want += strings.ReplaceAll(command.want, "#", strconv.Itoa(round)) + "\n"
			}
		}
		if _, err := io.WriteString(c, request); err != nil {
			t.Fatal(err)
		}
		for !strings.HasSuffix(got, "end\n") {
			text, _ := resptest.Text(t, value(t, c.r))
			got += text + "\n"
		}
		if got != want {
			t.Fatalf("round %d:\n%swant\n%s", round, got, want)
		}
	}
}

// value reads one reply.
func value(t *testing.T, r *bufio.Reader) []byte {
	line, err := r.ReadBytes('\n')
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	_, _ = fmt.Sscanf(string(line[1:]), "%d", &n)
	switch line[0] {
	case '$':
		text := make([]byte, n+2)
		if _, err := io.ReadFull(r, text); err != nil {
			t.Fatal(err)
		}
		line = append(line, text...)
	case '*':
		for range n {
			line = append(line, value(t, r)...)
		}
	}
	return line
}
