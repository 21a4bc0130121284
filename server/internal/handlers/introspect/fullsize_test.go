//go:build integration && !race

package introspect

import (
	"strings"
	"testing"
)

// TestTheLongestSlowLogIsAReplyThatIsSent has every entry be as large as one can
// be: all of them together are within the transport's bound for a reply, 64 MiB.
func TestTheLongestSlowLogIsAReplyThatIsSent(t *testing.T) {
	s := newServer()
	s.Slowlog.MaxLen.Store(MaxSlowLog)
	s.Slowlog.From.Store(0)
	conn := s.NewConn(1, "["+strings.Repeat("ffff:", 7)+"ffff%interface-name]:65535", "")
	conn.Name = strings.Repeat("n", maxConnName)
	args := [][]byte{[]byte("EXISTS")}
	huge := make([]byte, 10<<20)
	for len(args) < 2*maxSlowArgs {
		args = append(args, huge)
	}
	exists, _ := commands.Find(args[:2])
	for range MaxSlowLog {
		s.recordSlowCommands(&conn, exists.Index(), args, 1, 1)
	}
	if n := len(call(t, s, &conn, "SLOWLOG", "GET", "-1")); n > 64<<20 || n < 50<<20 {
		t.Errorf("the reply has %d bytes", n)
	}
}
