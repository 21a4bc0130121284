package scripts_test

import (
	"context"
	"crypto/sha1"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// node runs commands on a keyspace of its own.
type node struct {
	t     testing.TB
	ks    *engine.Keyspace
	table *command.Table
	store *local.Store
}

func newNode(t testing.TB) *node {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	table := introspect.NewTable(nil)
	exec := &command.Executor{Table: table, Log: slog.New(slog.DiscardHandler)}
	return &node{t, ks, table, local.New(ks, local.NewClockFrom(nil, 1e18), exec)}
}

// with is a node on the same keyspace with another executor.
func (n *node) with(exec *command.Executor) *node {
	return &node{n.t, n.ks, n.table, local.New(n.ks, local.NewClockFrom(nil, 1e18), exec)}
}

func (n *node) do(proto uint8, words ...string) string {
	args := make([][]byte, len(words))
	for i, w := range words {
		args[i] = []byte(w)
	}
	cmd, line := n.table.Find(args)
	if cmd == nil {
		return "-" + line + "\r\n"
	}
	b := store.Batch{Requests: []store.Request{{Args: args, Cmd: cmd.Index(), Proto: proto}}, Atomic: cmd.Flags&command.Atomic != 0}
	n.store.Run(&b)
	return string(b.Out)
}

// differs are the scripts that stint answers otherwise, with the reason.
var differs = map[string][]string{
	"bottleneck looks for its own words, which Redis hides behind ERR": {
		"return redis.error_reply('SETTINGS_KEY_NOT_FOUND')", "return redis.error_reply('UNKNOWN_CLIENT')", "return redis.error_reply('OVERWEIGHT:2:1')",
	},
	"a number is given to a command with the fewest digits that mean it, as since Redis 7.2, and a whole one in full": {
		"redis.call('SET','k',0.1) return redis.call('GET','k')", "redis.call('SET','k',1e17) return redis.call('GET','k')",
		"redis.call('SET','k',123456789012345678) return redis.call('GET','k')", "redis.call('SET','k',-0.0*1) return redis.call('GET','k')",
		"redis.call('SET','k',1/3) return redis.call('GET','k')", "return redis.call('SET','k','1','PX',1e17)",
		"return redis.call('INCRBYFLOAT','fl',0.1)", "return redis.call('ZINCRBY','z2',0.1,'a')",
	},
	"a script sees one time":  {"local t=redis.call('TIME') local i=0 while i<200000 do i=i+1 end local u=redis.call('TIME') return t[1]==u[1] and t[2]==u[2]"},
	"Redis crashes":           {"error({})"},
	"another version":         {"return {tostring(redis.LOG_WARNING),tostring(redis.REPL_ALL),redis.REDIS_VERSION,tostring(redis.REDIS_VERSION_NUM)}"},
	"there are no coroutines": {"local r={} for k in pairs(_G) do r[#r+1]=k end table.sort(r) return table.concat(r,' ')"},
	"chance":                  {"return {math.random(1000000)}"},
	"INFO is not for scripts": {"return redis.call('INFO','server') ~= nil"},
}

// TestRepliesOfRedis has the replies of a real Redis to scripts, one a line: see the top of the
// file.
func TestRepliesOfRedis(t *testing.T) {
	file, err := os.ReadFile("testdata/redis-scripts.tsv")
	if err != nil {
		t.Fatal(err)
	}
	other := map[string]bool{}
	for _, sources := range differs {
		for _, source := range sources {
			other[source] = true
		}
	}
	n := newNode(t)
	for line := range strings.Lines(string(file)) {
		source, want, ok := strings.Cut(strings.TrimRight(line, "\n"), "\t")
		if !ok || strings.HasPrefix(line, "#") || strings.HasPrefix(source, "!") {
			continue
		}
		proto := uint8(2)
		if rest, three := strings.CutPrefix(source, "[RESP3] "); three {
			source, proto = rest, 3
		}
		n.do(2, "SET", "str", "abc")
		n.do(2, "HSET", "h", "a", "1", "b", "2")
		got := n.do(proto, "EVAL", source, "1", "k", "7", "x")
		got = strings.ReplaceAll(got, shaOf(source), "SHA")
		want, err := strconv.Unquote(`"` + strings.ReplaceAll(want, `"`, `\"`) + `"`)
		if err != nil {
			t.Fatal(err, want)
		}
		if same := shown(got) == shown(strings.ReplaceAll(want, " ⏎", "\r\n")); same == other[source] {
			t.Errorf("%s\n got %q\nwant %q", source, got, want)
		}
	}
}

var oddValues = []string{"0/0", "-0.5", "2^31", "-2^31", "1e300", "''", "'%s'", "'\\255c0'", "'select'", "{1, 2}", "_G", "tostring",
	"setmetatable({}, {__tostring=function() return 0.1 end})"}

// TestNoArgumentIsAPanic calls every function of the libraries with odd values.
func TestNoArgumentIsAPanic(t *testing.T) { callWithOddValues(t, 1) }

func callWithOddValues(t *testing.T, secondArgs int) {
	n := newNode(t)
	names := n.do(2, "EVAL", `local all = {}
		for lib, is in pairs(_G) do
			if type(is) == 'function' then all[#all + 1] = lib end
			if type(is) == 'table' and is ~= _G then
				for name, f in pairs(is) do if type(f) == 'function' then all[#all + 1] = lib .. '.' .. name end end
			end
		end
		return table.concat(all, ' ')`, "0")
	functions := strings.Fields(strings.SplitN(names, "\r\n", 2)[1])
	if len(functions) < 100 {
		t.Fatalf("the libraries have only %q", functions)
	}
	// Some of these calls never end. Their replies do not matter, so a busy machine may stop others too.
	n = n.with(&command.Executor{Table: n.table, ScriptTime: 100 * time.Millisecond, Log: slog.New(slog.DiscardHandler)})
	for _, f := range functions {
		for _, a := range oddValues {
			for _, b := range oddValues[:secondArgs] {
				n.do(2, "EVAL", "return "+f+"("+a+", "+b+", 1)", "0")
			}
			n.do(2, "EVAL", "return "+f+"("+a+")", "0")
		}
	}
	for _, key := range oddValues {
		n.do(2, "EVAL", "return _G["+key+"]", "0")
	}
}

// TestCommandsWithoutArguments has a script call every command with none.
func TestCommandsWithoutArguments(t *testing.T) {
	n := newNode(t)
	for _, cmd := range n.table.All {
		if got := n.do(2, "EVAL", "return redis.pcall(ARGV[1])", "0", cmd.Name); got == "" {
			t.Errorf("%s: no reply", cmd.Name)
		}
	}
}

// shown is a reply without what the file does not keep: blanks at the ends of lines.
func shown(reply string) string {
	lines := strings.Split(reply, "\r\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}

// handler is a log that calls a function for each line.
type handler func()

func (handler) Enabled(context.Context, slog.Level) bool    { return true }
func (h handler) Handle(context.Context, slog.Record) error { h(); return nil }
func (h handler) WithAttrs([]slog.Attr) slog.Handler        { return h }
func (h handler) WithGroup(string) slog.Handler             { return h }

// TestEndlessScriptsEndOnce: one that never ends is not run again because its keys have changed.
func TestEndlessScriptsEndOnce(t *testing.T) {
	n := newNode(t)
	runs := 0
	exec := &command.Executor{Table: n.table, ScriptTime: time.Millisecond, Log: slog.New(handler(func() {
		runs++
		n.do(2, "INCR", "s")
	}))}
	other := n.with(exec)
	got := other.do(2, "EVAL", "redis.call('GET', 's') redis.log(redis.LOG_WARNING, '') while true do end", "0")
	if want := "-ERR the script was stopped and has changed nothing: it ran for more than 1ms\r\n"; got != want || runs != 1 {
		t.Errorf("%d runs, %q, want 1, %q", runs, got, want)
	}
}

// TestOthersWaitShortly: while a script uses a hash, others wait for its keys. So it may not take long.
func TestOthersWaitShortly(t *testing.T) {
	n := newNode(t)
	n.do(2, "HSET", "h", "a", "1")
	got := n.do(2, "EVAL", "redis.call('HGET', 'h', 'a') while true do end", "0")
	if want := "-ERR the script was stopped and has changed nothing: it worked for more than 250ms while others waited\r\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestAHoleInAListAsksTheMetatable(t *testing.T) {
	const text = `local asked = {}
		local list = setmetatable({1, 2, 3}, {__newindex = function(_, i) asked[#asked + 1] = i end})
		list[2] = nil
		list[1], list[2] = 10, 20
		return {list[1], list[2] == nil, #asked, asked[1]}`
	if got, want := newNode(t).do(2, "EVAL", text, "0"), "*4\r\n:10\r\n:1\r\n:1\r\n:2\r\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func shaOf(source string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(source))) }
