package pubsub

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// run runs a command on a connection.
func run(h *Hub, c *command.Conn, line string) string {
	t := command.NewTable(h.Commands())
	var args [][]byte
	for w := range strings.FieldsSeq(line) {
		args = append(args, []byte(w))
	}
	cmd, refusal := t.Find(args)
	if cmd == nil {
		return "-" + refusal
	}
	x := command.ConnCtx{Cmd: cmd, Conn: c, Args: args, W: resp.Writer{Proto: c.Proto}}
	cmd.Conn(&x)
	return strings.ReplaceAll(strings.TrimSuffix(string(x.W.B), "\r\n"), "\r\n", " ")
}

func TestMessagesReachSubscribers(t *testing.T) {
	var woken []uint64
	h := &Hub{Wake: func(id uint64) bool { woken = append(woken, id); return true }}
	a, b := &command.Conn{ID: 1, Proto: 2}, &command.Conn{ID: 2, Proto: 3}
	for _, s := range []struct {
		c          *command.Conn
		line, want string
	}{
		{a, "SUBSCRIBE x y", "*3 $9 subscribe $1 x :1 *3 $9 subscribe $1 y :2"},
		{b, "PSUBSCRIBE x*", ">3 $10 psubscribe $2 x* :1"},
		{a, "PUBLISH x hello", ":2"},
		{a, "PUBLISH xy hi", ":1"},
		{a, "PUBLISH z nobody", ":0"},
		{a, "PUBSUB CHANNELS", "*2 $1 x $1 y"},
		{a, "PUBSUB CHANNELS y*", "*1 $1 y"},
		{a, "PUBSUB NUMSUB x z", "*4 $1 x :1 $1 z :0"},
		{a, "PUBSUB NUMPAT", ":1"},
		{a, "UNSUBSCRIBE y", "*3 $11 unsubscribe $1 y :1"},
		{a, "UNSUBSCRIBE", "*3 $11 unsubscribe $1 x :0"},
		{a, "UNSUBSCRIBE", "*3 $11 unsubscribe $-1 :0"},
		{a, "PUBLISH x again", ":1"},
	} {
		if got := run(h, s.c, s.line); got != s.want {
			t.Errorf("%s: %q, want %q", s.line, got, s.want)
		}
	}
	if got := string(a.Inbox.Take(nil)); got != "*3\r\n$7\r\nmessage\r\n$1\r\nx\r\n$5\r\nhello\r\n" {
		t.Errorf("the first has got %q", got)
	}
	if got := string(b.Inbox.Take(nil)); strings.Count(got, ">4\r\n$8\r\npmessage\r\n$2\r\nx*\r\n") != 3 {
		t.Errorf("the second has got %q", got)
	}
	if fmt.Sprint(woken) != "[1 2]" { // once each, until they have taken what is there
		t.Errorf("woken: %v", woken)
	}
	b.Inbox.Leave()
	if got := run(h, a, "PUBLISH x gone"); got != ":0" || len(h.patterns) != 0 {
		t.Errorf("after it has left: %s", got)
	}
}

func TestNodesTellEachOther(t *testing.T) {
	here, there := &Hub{Wake: func(uint64) bool { return true }}, &Hub{Wake: func(uint64) bool { return true }}
	here.Tell, there.Tell = there.Heard, here.Heard
	c := &command.Conn{ID: 1, Proto: 2}
	run(there, c, "SUBSCRIBE x")
	if n := here.Publish([]byte("x"), []byte("hello")); n != 0 {
		t.Errorf("%d receivers here", n)
	}
	if got := string(c.Inbox.Take(nil)); !strings.HasSuffix(got, "$5\r\nhello\r\n") {
		t.Errorf("there it is %q", got)
	}
	for _, damaged := range []string{"", "\xff", "\x05x"} {
		there.Heard([]byte(damaged))
	}
}

// TestAClientThatDoesNotReadIsCutOff fails when messages pile up for it without end.
func TestAClientThatDoesNotReadIsCutOff(t *testing.T) {
	killed := 0
	h := &Hub{Wake: func(uint64) bool { return true }, Kill: func(uint64) bool { killed++; return true }}
	c := &command.Conn{ID: 1, Proto: 2}
	run(h, c, "SUBSCRIBE x")
	message := make([]byte, 1<<20)
	for range 40 {
		h.Publish([]byte("x"), message)
	}
	if n := len(c.Inbox.Take(nil)); killed == 0 || n > maxPending+2<<20 {
		t.Errorf("killed %d times, %d bytes are kept", killed, n)
	}
}
