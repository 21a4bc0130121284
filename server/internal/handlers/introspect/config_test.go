package introspect

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/input"
)

func newConfigServer(level *string) *Server {
	s := newServer()
	fixed := func(name, value string) Param { return Param{Name: name, Get: func() string { return value }} }
	changed := func(name string) Param {
		return Param{Name: name, Get: func() string { return *level }, Set: func(v string) (func(), error) {
			if v == "bad" {
				return nil, errors.New("want debug, info,\nwarn or error")
			}
			return func() { *level += v + ";" }, nil
		}}
	}
	s.Config = []Param{fixed("appendonly", "no"), changed("loglevel"), fixed("port", "6390"), fixed("save", ""), changed("timeout")}
	return s
}

func TestConfigGet(t *testing.T) {
	level := "info"
	s := newConfigServer(&level)
	for _, c := range []struct{ line, two, three string }{
		{"CONFIG GET save", "[save ]", "{save }"},
		{"CONFIG GET APPEND*", "[appendonly no]", "{appendonly no}"},
		{"CONFIG GET *o*", "[appendonly no loglevel info port 6390 timeout info]", "{appendonly no loglevel info port 6390 timeout info}"},
		{"CONFIG GET p* port po?t save", "[port 6390 save ]", "{port 6390 save }"},
		{"CONFIG GET nothing", "[]", "{}"},
	} {
		conn := newConn(s)
		if got := callFlat(t, s, conn, strings.Fields(c.line)...); got != c.two {
			t.Errorf("%s: %s", c.line, got)
		}
		conn.Proto = 3
		if got := callFlat(t, s, conn, strings.Fields(c.line)...); got != c.three {
			t.Errorf("RESP3 %s: %s", c.line, got)
		}
	}
}

func TestConfigSetIsAllOrNothing(t *testing.T) {
	level := ""
	s := newConfigServer(&level)
	conn := newConn(s)
	for _, c := range []struct{ line, want string }{
		{"CONFIG SET loglevel debug nope 1", "-ERR Unknown option or number of arguments for CONFIG SET - 'nope'\r\n"},
		{"CONFIG SET loglevel debug port 1", "-ERR CONFIG SET failed (possibly related to argument 'port') - can't set immutable config\r\n"},
		{"CONFIG SET loglevel debug LOGLEVEL info", "-ERR CONFIG SET failed (possibly related to argument 'loglevel') - duplicate parameter\r\n"},
		{"CONFIG SET timeout 1 loglevel bad", "-ERR CONFIG SET failed (possibly related to argument 'loglevel') - want debug, info, warn or error\r\n"},
		{"CONFIG SET timeout 1 loglevel", "-ERR wrong number of arguments for 'config|set' command\r\n"},
	} {
		if got := call(t, s, conn, strings.Fields(c.line)...); got != c.want {
			t.Errorf("%s: %q", c.line, got)
		}
		if level != "" {
			t.Errorf("%s: refused, but %q was applied", c.line, level)
		}
	}
	if got := call(t, s, conn, "CONFIG", "SET", "TimeOut", "1", "loglevel", "debug"); got != "+OK\r\n" || level != "1;debug;" {
		t.Errorf("%q, applied %q", got, level)
	}
}

func TestResetStat(t *testing.T) {
	s := newServer()
	reset := false
	s.ResetTraffic = func() { reset = true }
	s.Counters.Commands.Store(1)
	s.AddCommands(1)
	s.Observe(newConn(s), requests(t, "EXISTS a"), 0, 1)
	s.Counters.AuthFailures.Store(1)
	if got := call(t, s, newConn(s), "CONFIG", "RESETSTAT"); got != "+OK\r\n" || !reset {
		t.Errorf("%q, traffic reset: %v", got, reset)
	}
	if n := s.TotalCommands() + s.Counters.AuthFailures.Load(); n != 0 || maps.Collect(s.Usage())["exists"] != nil {
		t.Error("counters are left")
	}
}

func TestPatternsAreBounded(t *testing.T) {
	server, longest := newServer(), strings.Repeat("[", input.MaxPattern)
	server.Config = []Param{{Name: "port", Get: func() string { return "1" }}}
	conn := newConn(server)
	for _, args := range [][]string{
		{"CONFIG", "GET", longest}, {"CONFIG", "GET", longest[:input.MaxPattern-4], "port"},
	} {
		if got := call(t, server, conn, args...); strings.HasPrefix(got, "-") {
			t.Errorf("%.40q with the longest pattern: %.200q", args, got)
		}
	}
	many := []string{"CONFIG", "GET"}
	for range input.MaxPattern + 1 {
		many = append(many, "")
	}
	for _, args := range [][]string{
		{"CONFIG", "GET", longest + "["}, {"CONFIG", "GET", "port", longest}, many,
	} {
		if got := call(t, server, conn, args...); !strings.HasPrefix(got, "-ERR invalid pattern") {
			t.Errorf("%.40q with a longer pattern: %.200q", args, got)
		}
	}
}
