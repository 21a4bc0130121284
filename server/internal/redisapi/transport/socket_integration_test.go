//go:build integration

package transport

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// However much a pipeline asks for, a client that reads gets it, and only what
// it takes is worked for.
func TestLargeRepliesOfAPipelineAreNotGathered(t *testing.T) {
	s := newServer(t, Options{})
	c := dial(t, onLoopback(t, s))
	const n = 300
	var in, want strings.Builder
	for i := range n {
		fmt.Fprintf(&in, "BIG 150000\r\nECHO %d\r\n", i)
		fmt.Fprintf(&want, "$150000\r\n%s\r\n$%d\r\n%d\r\n", make([]byte, 150_000), len(fmt.Sprint(i)), i)
	}
	c.send(in.String())
	c.want(want.String())
	c.ping()
	testnet.Eventually(t, "nothing is held", func() bool { return s.Stats().HeldReplies == 0 })

	var session *toy
	bubble(t, Options{NewSession: func(ConnInfo) Session { session = &toy{open: true}; return session }}, func(t *testing.T, s *Server, l *pipes) {
		c := l.dial(t)
		c.send(strings.Repeat("BIG 150000\r\n", 50))
		synctest.Wait()
		if session.flushes != 1 {
			t.Errorf("%d times the session is asked for replies that nobody takes, want once", session.flushes)
		}
		if got := s.Stats().HeldReplies; got < 150_000 || got > 400_000 {
			t.Errorf("%d bytes of replies are held, want those of one", got)
		}
		for range 50 {
			c.want("$150000\r\n" + strings.Repeat("\x00", 150_000) + "\r\n")
		}
		synctest.Wait()
		if session.flushes != 50 || s.Stats().Commands != 50 {
			t.Errorf("%d calls for %d commands, want 50 and 50", session.flushes, s.Stats().Commands)
		}
	})
}
