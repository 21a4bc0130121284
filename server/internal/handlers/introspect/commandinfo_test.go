package introspect

import (
	"slices"
	"strings"
	"testing"
)

func TestCommandReplies(t *testing.T) {
	runSteps(t, newServer(), []step{
		{line: "COMMAND GETKEYS THROTTLE k 1 1", two: "*1\r\n$1\r\nk\r\n"},
		{line: "COMMAND GETKEYS del a b c", two: "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n"},
		{line: "COMMAND GETKEYS CHECK p a 1 WITH b 1 UNLESSBLOCKED ::1 WITH MODES", two: "*2\r\n$1\r\na\r\n$1\r\nb\r\n"},
		{line: "COMMAND GETKEYS LIMITALL p a 1 MAXWAIT 1s UNLESSBLOCKED ::1", two: "*1\r\n$1\r\na\r\n"},
		{line: "COMMAND GETKEYS PING", two: "-ERR The command has no key arguments\r\n"},
		{line: "COMMAND GETKEYS CLIENT ID", two: "-ERR The command has no key arguments\r\n"},
		{line: "COMMAND GETKEYS CLIENT NOPE", two: "-ERR Invalid command specified\r\n"},
		{line: "COMMAND GETKEYS NOPE a", two: "-ERR Invalid command specified\r\n"},
		{line: "COMMAND GETKEYS THROTTLE k", two: "-ERR Invalid number of arguments specified for command\r\n"},
		{line: "COMMAND GETKEYS DEL", two: "-ERR Invalid number of arguments specified for command\r\n"},
		{line: "COMMAND INFO nope", two: "*1\r\n*-1\r\n", three: "*1\r\n_\r\n"},
		{line: "COMMAND DOCS nope", two: "*0\r\n", three: "%0\r\n"},
		{line: "COMMAND LIST FILTERBY MODULE x", two: "*0\r\n"},
		{line: "COMMAND LIST FILTERBY PATTERN CLIENT|GETN*", two: "*1\r\n$14\r\nclient|getname\r\n"},
		{line: "COMMAND LIST FILTERBY NOPE x", two: "-ERR syntax error\r\n"},
		{line: "COMMAND LIST FILTERBY PATTERN", two: "-ERR syntax error\r\n"},
		{line: "COMMAND LIST x", two: "-ERR syntax error\r\n"},
		{line: "COMMAND INFO auth", two: "*1\r\n*10\r\n$4\r\nauth\r\n:-2\r\n*2\r\n+fast\r\n+no_auth\r\n:0\r\n:0\r\n:0\r\n*2\r\n+@connection\r\n+@fast\r\n*0\r\n*0\r\n*0\r\n",
			three: "*1\r\n*10\r\n$4\r\nauth\r\n:-2\r\n~2\r\n+fast\r\n+no_auth\r\n:0\r\n:0\r\n:0\r\n~2\r\n+@connection\r\n+@fast\r\n*0\r\n*0\r\n*0\r\n"},
		{line: "COMMAND DOCS echo", two: "*2\r\n$4\r\necho\r\n*8\r\n$7\r\nsummary\r\n$19\r\nReplies the message\r\n$5\r\nsince\r\n$5\r\n0.1.0\r\n$5\r\ngroup\r\n$10\r\nconnection\r\n" +
			"$9\r\narguments\r\n*1\r\n*8\r\n$4\r\nname\r\n$7\r\nmessage\r\n$4\r\ntype\r\n$6\r\nstring\r\n$12\r\ndisplay_text\r\n$7\r\nmessage\r\n$5\r\nflags\r\n*0\r\n",
			three: "%1\r\n$4\r\necho\r\n%4\r\n$7\r\nsummary\r\n$19\r\nReplies the message\r\n$5\r\nsince\r\n$5\r\n0.1.0\r\n$5\r\ngroup\r\n$10\r\nconnection\r\n" +
				"$9\r\narguments\r\n*1\r\n%4\r\n$4\r\nname\r\n$7\r\nmessage\r\n$4\r\ntype\r\n$6\r\nstring\r\n$12\r\ndisplay_text\r\n$7\r\nmessage\r\n$5\r\nflags\r\n~0\r\n"},
	})
}

func TestCommandInfoTellsWhereKeysAre(t *testing.T) {
	s := newServer()
	conn := newConn(s)
	conn.Proto = 3
	for _, c := range []struct{ name, want string }{
		{"throttle", "[[throttle :-4 <+write +denyoom +fast> :1 :1 :1 <+@limiter +@write +@fast> [] [{flags <+RW +access +update> begin_search {type index spec {index :1}} find_keys {type range spec {lastkey :0 keystep :1 limit :0}}}] []]]"},
		{"EXISTS", "[[exists :-2 <+readonly +fast> :1 :-1 :1 <+@keyspace +@read +@fast> [] [{flags <+RO +access> begin_search {type index spec {index :1}} find_keys {type range spec {lastkey :-1 keystep :1 limit :0}}}] []]]"},
		{"eval_ro", "[[eval_ro :-3 <+readonly +atomic +movablekeys> :0 :0 :0 <+@scripting +@slow> [] [{flags <+RO +access> begin_search {type index spec {index :2}} find_keys {type keynum spec {keynumidx :0 firstkey :1 keystep :1}}}] []]]"},
		{"client|id", "[[client|id :2 <+fast> :0 :0 :0 <+@connection +@slow> [] [] []]]"},
	} {
		if got := callFlat(t, s, conn, "COMMAND", "INFO", c.name); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestCommandCountsAndListsTheSame(t *testing.T) {
	s := newServer()
	conn := newConn(s)
	count := callFlat(t, s, conn, "COMMAND", "COUNT")
	for _, args := range [][]string{{"COMMAND"}, {"COMMAND", "INFO"}, {"COMMAND", "LIST"}} {
		reply := call(t, s, conn, args...)
		if want := "*" + count[1:] + "\r\n"; !strings.HasPrefix(reply, want) {
			t.Errorf("%q begins with %.8q, want %q", args, reply, want)
		}
	}
	conn.Proto = 3
	if docs := call(t, s, conn, "COMMAND", "DOCS"); !strings.HasPrefix(docs, "%"+count[1:]+"\r\n") {
		t.Errorf("COMMAND DOCS begins with %.8q, want %s entries", docs, count)
	}
	if got := callFlat(t, s, conn, "COMMAND", "DOCS", "client", "CLIENT", "nope"); strings.Count(got, "client|setname {summary") != 1 {
		t.Errorf("docs of a container, asked for twice: %s", got)
	}
	if got := callFlat(t, s, conn, "COMMAND", "LIST", "FILTERBY", "ACLCAT", "dangerous"); !strings.Contains(got, "config|set") || strings.Contains(got, "ping") {
		t.Errorf("dangerous commands: %s", got)
	}
}

func TestQuestionsAboutCommandsAreBounded(t *testing.T) {
	s := newServer()
	for _, sub := range []string{"INFO", "DOCS"} {
		args := append([]string{"COMMAND", sub}, strings.Fields(strings.Repeat("client ", maxNames))...)
		if got := call(t, s, newConn(s), args...); got[0] != '*' {
			t.Errorf("%s of %d names: %.80q", sub, maxNames, got)
		}
		if got := call(t, s, newConn(s), append(args, "client")...); got != "-ERR too many command names: want at most 1024\r\n" {
			t.Errorf("%s of one name more: %.80q", sub, got)
		}
	}
}

func TestGetKeys(t *testing.T) {
	const invalid = "-ERR Invalid arguments specified for command"
	s := newServer()
	for line, want := range map[string]string{
		"MSET a 1 b 2": "[a b]", "LMOVE a b LEFT RIGHT": "[a b]", "MEMORY USAGE a SAMPLES 1": "[a]", "LIMIT p a 1 ID x": "[a]",
		"LIMITALL p a 1 q b 2": "[a b]", "LIMITALL p a 1 ID x q b 2 id y r c 3": "[a b c]",
		"EVAL s 2 a b c": "[a b]", "EVALSHA s 1 a": "[a]", "EVAL_RO s 0 a": "[]", "EVALSHA_RO s 0": "[]",
		"EVAL s 2 a": invalid, "EVAL s 1": invalid, "EVAL s -1 a": invalid, "EVAL s x": invalid,
	} {
		if got := callFlat(t, s, newConn(s), strings.Fields("COMMAND GETKEYS "+line)...); got != want {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

// spell writes a call with every option, the first of each choice, and what repeats twice. Keys are K.
func spell(args []argument) (words []string) {
	for _, a := range args {
		one := []string{"2"}
		switch a.kind {
		case "key":
			one = []string{"K"}
		case "pure-token":
			one = nil
		case "oneof":
			one = spell(a.inner[:1])
		case "block":
			one = spell(a.inner)
		}
		words = slices.Concat(words, strings.Fields(a.token), one)
		if a.multiple {
			words = append(words, one...)
		}
	}
	return words
}

func TestGetKeysAgreesWithTheSyntaxOfEveryCommand(t *testing.T) {
	s := newServer()
	for _, c := range s.Commands.All {
		if !c.Store() || c.Group == "policies" { // the key of an override is not in a database
			continue
		}
		args := slices.Concat([]string{"COMMAND", "GETKEYS"}, strings.Split(c.FullName(), "|"), spell(parseSyntax(c.Syntax)))
		want := "-ERR The command has no key arguments"
		if keys := slices.DeleteFunc(slices.Clone(args), func(word string) bool { return word != "K" }); len(keys) > 0 {
			want = "[" + strings.Join(keys, " ") + "]"
		}
		if got := callFlat(t, s, newConn(s), args...); got != want {
			t.Errorf("%s: %s, want %s", args, got, want)
		}
	}
}

func TestHelpListsTheSubcommands(t *testing.T) {
	s := newServer()
	got := call(t, s, newConn(s), "DEBUG", "HELP")
	const want = "*9\r\n+DEBUG <subcommand> [<arg> ...]. Subcommands are:\r\n+CLOCK <+duration | date | ns | REAL>\r\n" +
		"+    Stops the clock after a duration, at a date or at a time in Unix nanoseconds, or lets it run again; for tests, with --enable-debug-command.\r\n" +
		"+OUTAGE <ON | OFF>\r\n+    Closes the Redis ports and all other connections, or opens the ports again; needs --enable-debug-command.\r\n" +
		"+STAMP\r\n+    Shows the time of the current decisions, in Unix nanoseconds.\r\n" +
		"+RESET\r\n+    Deletes everything except limits from configuration files; needs --enable-debug-command.\r\n"
	if got != want {
		t.Errorf("got %q", got)
	}
}
