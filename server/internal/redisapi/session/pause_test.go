package session

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

func TestChecksThatAPauseHasOutlastedAreNotRun(t *testing.T) {
	for _, c := range []struct {
		pause time.Duration
		line  string
		runs  bool
	}{
		{8 * time.Second, "CHECK api a 1 ID x TTL 7s", false},
		{8 * time.Second, "LIMIT api a ID x TTL 7s", false},
		{8 * time.Second, "LIMITALL api a 1 ID x TTL 7s", false},
		{8 * time.Second, "THROTTLE api:a 2 1/s ID x TTL 7s", false},
		{8 * time.Second, "CHECK api a 1 ID x TTL 10m", true},
		{time.Minute, "CHECK api a 1 ID x TTL 10m", false}, // it may have been settled
		{time.Minute, "CHECK api a 1", true},               // no client sends it again
	} {
		s := deciding(t)
		s.accepted = introspect.Ticks() - int64(c.pause)
		s.server.Pauses.Beat(s.accepted)
		reply, end := send(s, "PING", c.line)
		if end == c.runs || (reply == "+PONG\r\n") == c.runs {
			t.Errorf("%+v: reply %q, closed: %v", c, reply, end)
		}
		again := New(s.server, Info{ID: 2})
		if got, _ := send(again, "EXISTS api:a"); (got == ":1\r\n") != c.runs {
			t.Errorf("%+v: the key exists: %q", c, got)
		}
		if _, end := send(again, c.line); end {
			t.Errorf("%+v: a new connection is closed too", c)
		}
	}
}
