package scripts_test

import (
	"strings"
	"testing"
)

func TestServerIsASecondNameOfRedis(t *testing.T) {
	for _, c := range []struct{ source, want string }{
		{"return LIB.call('INCR', KEYS[1])", ":1\r\n"},
		{"local lib, name = LIB, 'INCR' return lib.call(name, KEYS[1])", ":1\r\n"},
		{"return tonumber(LIB.call('INCRBYFLOAT', KEYS[1], 2))", ":2\r\n"},
		{"return rawequal(_G.LIB, redis)", ":1\r\n"},
		{"return LIB.LOG_WARNING", ":3\r\n"},
		{"return LIB.error_reply('SLOW down')", "-SLOW down"},
		{"return LIB.pcall('GET')", "Wrong number of args"},
		{"return LIB.call('NOPE')", "Unknown Redis command"},
		{"return LIB.nope()", "attempt to call field 'nope'"},
		{"#!lua flags=no-writes\nreturn LIB.call('INCR', KEYS[1])", "Write commands are not allowed"},
		{"LIB = 1", "readonly table"},
		{"LIB.call = 1", "readonly table"},
		{"rawset(LIB, 'call', 1)", "readonly table"},

		// A variable of the script hides the library, also from the compiler's fast paths.
		{"local LIB = 7 return LIB", ":7\r\n"},
		{"local LIB = redis return LIB.call('INCR', KEYS[1])", ":1\r\n"},
		{"local LIB = {call = string.len} return LIB.call('PING')", ":4\r\n"},
		{"local LIB = {call = string.len} return (function() return LIB.call('PING') end)()", ":4\r\n"},
		{"return (function(LIB) return LIB.LOG_WARNING end)({LOG_WARNING = 9})", ":9\r\n"},
	} {
		run := func(name string) string {
			source := strings.ReplaceAll(c.source, "LIB", name)
			reply := newNode(t).do(2, "EVAL", source, "1", "k")
			return strings.ReplaceAll(reply, shaOf(source), "SHA")
		}
		server, redis := run("server"), run("redis")
		if server != redis || !strings.Contains(server, c.want) {
			t.Errorf("%s: %q with server and %q with redis, want %q", c.source, server, redis, c.want)
		}
	}
}
