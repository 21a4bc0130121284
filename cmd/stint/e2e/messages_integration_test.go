//go:build integration && unix

package e2e

import (
	"fmt"
	"reflect"
	"testing"
)

// TestMessagesArriveUnasked has a client wait for messages, on an event loop's server and with an idle
// time-out, while others publish by themselves, in a transaction and from a script.
func TestMessagesArriveUnasked(t *testing.T) {
	t.Parallel()
	s := start(t, "--durability", "none", "--idle-timeout", "1h")
	listener, c := s.Dial(), s.Dial()
	expect(t, c.Do("PING"), "PONG")
	if got := fmt.Sprint(listener.Do("SUBSCRIBE", "news")); got != "[subscribe news 1]" {
		t.Fatal(got)
	}
	expectError(t, listener.Do("GET", "k"), "ERR Can't execute 'get'")
	for i := range 1500 {
		text := fmt.Sprint("message ", i)
		switch i % 3 {
		case 0:
			expect(t, c.Do("PUBLISH", "news", text), int64(1))
		case 1:
			c.Do("MULTI")
			c.Do("PUBLISH", "news", text)
			c.Do("EXEC")
		default:
			expect(t, c.Do("EVAL", "redis.call('HSET','h','a',ARGV[1]) return redis.call('PUBLISH','news',ARGV[1])", "0", text), int64(1))
		}
		if got, want := listener.Reply(), any([]any{"message", "news", text}); !reflect.DeepEqual(got, want) {
			t.Fatalf("%v, want %v", got, want)
		}
	}
	if got := fmt.Sprint(listener.Do("PING")); got != "[pong ]" {
		t.Error(got)
	}
	if got := fmt.Sprint(listener.Do("UNSUBSCRIBE")); got != "[unsubscribe news 0]" {
		t.Error(got)
	}
	expect(t, listener.Do("PING"), "PONG")
	expect(t, c.Do("PUBLISH", "news", "nobody"), int64(0))
}
