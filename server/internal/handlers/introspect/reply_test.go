package introspect

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/resptest"
)

// start is when the test server started, and now what its wall clock shows.
var (
	start = time.Unix(1_700_000_000, 0)
	now   = start.Add(3*24*time.Hour + 5*time.Second)
)

// newServer is a server whose figures are all different.
func newServer() *Server {
	s := &Server{
		Version: "1.2.3", RunID: strings.Repeat("a1", 20), Started: start, Port: 6390,
		Now:   func() time.Time { return now },
		Clock: func() int64 { return 1_700_000_123_456_789_012 },
		Keyspace: func() engine.Stats {
			stats := engine.Stats{Memory: 5 << 20, MaxMemory: 1 << 30, Forgotten: 77, Changed: 88, Expired: 99}
			stats.Keys[0], stats.Keys[15] = 11, 22
			return stats
		},
		Traffic: func() network.RedisStats {
			return network.RedisStats{Current: 31, MaxClients: 32, Accepted: 33, Rejected: 34, BytesIn: 35, BytesOut: 36, ProtocolErrors: 37, SlowClosed: 38, Panics: 39,
				IdleClosed: 40, HTTPClosed: 43, TLSClosed: 44, AcceptErrors: 45, Held: 46, HeldReplies: 47}
		},
	}
	s.Init()
	return s
}

// split cuts a line into the words of a command.
func split(line string) [][]byte { return bytes.Fields([]byte(line)) }

// newConn is a connection whose state is all different.
func newConn(s *Server) *command.Conn {
	c := s.NewConn(7, "1.2.3.4:5", "6.7.8.9:6390")
	s.Join(&c)
	return &c
}

// call runs a connection command in the protocol of the connection.
func call(t *testing.T, s *Server, conn *command.Conn, args ...string) string {
	t.Helper()
	var words [][]byte
	for _, a := range args {
		words = append(words, []byte(a))
	}
	cmd, line := s.Commands.Find(words)
	if cmd == nil {
		return "-" + line + "\r\n"
	}
	if cmd.Conn == nil {
		t.Fatalf("%q is no connection command", args)
	}
	c := command.ConnCtx{Cmd: cmd, Conn: conn, Args: words}
	c.W.Proto = conn.Proto
	cmd.Conn(&c)
	return string(c.W.B)
}

// callFlat is call with the reply written for people.
func callFlat(t *testing.T, s *Server, conn *command.Conn, args ...string) string {
	t.Helper()
	reply := call(t, s, conn, args...)
	text, rest := resptest.Text(t, []byte(reply))
	if len(rest) > 0 {
		t.Fatalf("%q: more than one reply: %q", args, reply)
	}
	return text
}

// step is a command and the bytes of its reply in both protocols.
type step struct {
	line  string
	two   string
	three string // empty: the same as two
}

func runSteps(t *testing.T, s *Server, steps []step) {
	t.Helper()
	for _, proto := range []uint8{2, 3} {
		conn := newConn(s)
		conn.Proto = proto
		for _, c := range steps {
			want := c.two
			if proto == 3 && c.three != "" {
				want = c.three
			}
			if got := call(t, s, conn, strings.Fields(c.line)...); got != want {
				t.Errorf("RESP%d %s:\n got %q\nwant %q", proto, c.line, got, want)
			}
		}
	}
}

func TestEveryReplyIsOneValue(t *testing.T) {
	for _, proto := range []uint8{2, 3} {
		for _, c := range NewTable(nil).All {
			if c.Conn == nil || strings.HasSuffix(c.Name, "subscribe") { // one for each channel
				continue
			}
			s := newServer()
			s.Persist, s.Debug = &fakePersist{}, &fakeDebug{}
			s.Config = []Param{{Name: "x", Get: func() string { return "y" }}}
			args := strings.Split(c.FullName(), "|")
			for _, filler := range []string{"x", "ON", "YES", "NO", "1", "3", "LIB-NAME", "SCHEDULE", "client"} {
				full := args
				for len(full) < max(c.Arity, -c.Arity) {
					full = append(full[:len(full):len(full)], filler)
				}
				if c.Arity < 0 {
					full = append(full[:len(full):len(full)], filler)
				}
				conn := newConn(s)
				conn.Proto = proto
				callFlat(t, s, conn, full...)
			}
		}
	}
}

type fakePersist struct {
	saves, background int
	err               error
	info              store.SaveStatus
}

func (p *fakePersist) Save() error            { p.saves++; return p.err }
func (p *fakePersist) BackgroundSave() error  { p.background++; return p.err }
func (p *fakePersist) Info() store.SaveStatus { return p.info }

type fakeDebug struct{ log []string }

func (d *fakeDebug) Now() int64           { return 1000 }
func (d *fakeDebug) FreezeClock(ns int64) { d.log = append(d.log, fmt.Sprint("freeze ", ns)) }
func (d *fakeDebug) RunClock()            { d.log = append(d.log, "run") }
func (d *fakeDebug) Reset() error         { d.log = append(d.log, "reset"); return nil }
