package tools

import (
	"bufio"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// replyOf reads a reply from its bytes, in which a blank stands for a line end.
func replyOf(t *testing.T, text string) resp.Reply {
	t.Helper()
	r, err := resp.Read(bufio.NewReader(strings.NewReader(strings.ReplaceAll(text, " ", "\r\n"))))
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return r
}

func TestRepliesForPeople(t *testing.T) {
	for _, x := range []struct{ command, reply, want string }{
		{"limit p k", "*6 :1 :20 :19 :0 :600 +ok ", "allowed    1\nlimit      20\nremaining  19\nwait_ms    0\nreset_ms   600\nreason     ok"},
		{"acquire k 1 1", "*6 :0 :1 :0 :5 :5 _ ", "allowed    0\nlimit      1\nremaining  0\nwait_ms    5\nreset_ms   5\nlease      (nil)"},
		{"cl.throttle k 1 1 1", "*5 :0 :2 :1 :-1 :1 ", "limited        0\nlimit          2\nremaining      1\nretry_after_s  -1\nreset_after_s  1"},
		{"throttle k 1 1", "*6 :1 :2 :3 :4 :5 :6 ", "allowed    1\nlimit      2\nremaining  3\nwait_ms    4\nreset_ms   5\n6          6"},
		{"limitall p k 1", "*4 :0 :1 :7 *2 *8 $1 a :1 :2 :2 :0 :0 +ok $1 x *7 $1 b :0 :2 :0 :7 :9 +quota ",
			"allowed     0\nrefused_by  1\nwait_ms     7\nlimits\n" +
				"  policy  allowed  limit  remaining  wait_ms  reset_ms  reason  lease\n" +
				"  a       1        2      2          0        0         ok      x\n" +
				"  b       0        2      0          7        9         quota"},
		{"policy list", "*2 %2 $1 a :1 $3 bcd _ %1 $1 e $0  ", "- a    1\n  bcd  (nil)\n- e  \"\""},
		{"inspect k", "%2 $4 kind $6 leases $7 holders *1 *3 $1 x :1 :5 ", "kind     leases\nholders\n  lease  cost  expires_ms\n  x      1     5"},
		{"inspect k", "%2 $5 loans :1 $7 holders *1 *3 $1 x :1 :5 ", "loans    1\nholders\n  borrower  tokens  expires_ms\n  x         1       5"},
		{"nope", "*2 $1 a ~2 :1 *1 $1 b ", "- a\n- - 1\n  - b"},
		{"nope", "*2 $1 a $1 b ", "a\nb"},
		{"nope", "*0 ", "(empty)"},
		{"nope", "*-1 ", "(nil)"},
		{"nope", "$-1 ", "(nil)"},
		{"nope", "*1 -ERR ", "(error) ERR"},
		{"nope", "=5 txt:a ", "a"},
		{"nope", "$3 \x00\x1b\xff ", `"\x00\x1b\xff"`},
		{"nope", "$3 é\u00ad ", ""}, // not as long as it says
		{"keys *", "*2 $3 a\nb $2 c\n ", `"a\nb"` + "\n" + `"c\n"`},
		{"randomkey", "$3 a\nb ", `"a\nb"`},
		{"raft info", "$4 a\nb\n ", "a\nb"},
		{"info", "$6 a\r\n\x1bb\n ", "a\n" + `"\x1bb"`},
	} {
		if x.want == "" {
			if r, err := resp.Read(bufio.NewReader(strings.NewReader(strings.ReplaceAll(x.reply, " ", "\r\n")))); err == nil {
				t.Errorf("%q is read as %v", x.reply, r)
			}
			continue
		}
		var args [][]byte
		for word := range strings.FieldsSeq(x.command) {
			args = append(args, []byte(word))
		}
		if got := strings.Join(formatReplyLines(args, replyOf(t, x.reply)), "\n"); got != x.want {
			t.Errorf("%s: got\n%s\nwant\n%s", x.command, got, x.want)
		}
	}
}

func TestVerdicts(t *testing.T) {
	for _, x := range []struct {
		command, reply, want string
		passes               bool
	}{
		{"limit p k", "*6 :1 :20 :19 :0 :600 +ok ", "", true},
		{"limit p k", "*6 :0 :20 :0 :600 :600 +quota ", "denied: try again in 600ms", false},
		{"throttle k 1 1 2", "*5 :0 :1 :1 :-1 :0 ", "denied: waiting will not help", false},
		{"throttle k 1 1 0 atmost", "*5 :0 :1 :1 :0 :0 ", "", true},
		{"leak k 1 1", "*5 :1 :1 :0 :1500 :0 ", "allowed: hold the request back for 1.5s", true},
		{"check p k 1", "*5 :429 *0 +problem :1500 *0 ", "denied: try again in 1.5s", false},
		{"check p k 1", "*5 :200 *0 + :0 *0 ", "", true},
		{"limitall p k 1", "*4 :0 :1 :60000 *0 ", "denied: try again in 1m", false},
		{"cl.throttle k 1 1 1", "*5 :0 :2 :1 :-1 :1 ", "", true},
		{"cl.throttle k 1 1 1", "*5 :1 :2 :1 :2 :1 ", "denied: try again in 2s", false},
		{"cl.throttle k 1 1 1", "*5 :1 :2 :1 :-1 :1 ", "denied: waiting will not help", false},
		{"borrow p k id 5", "*7 :5 :200 :195 :0 :900 +ok :100 ", "", true},
		{"borrow p k id 5", "*7 :0 :200 :0 :600 :900 +quota :100 ", "denied: try again in 600ms", false},
		{"borrow p k id 5", "*7 :0 :20 :20 :0 :0 +ok :0 ", "this key lends nothing: use LIMIT", false},
		{"borrow p k id 5 used 1", "*7 :0 :200 :200 :0 :0 +lost :100 ", "lost: the key has no such loan, so drop its tokens and use a new id", false},
		{"release k id", ":0 ", "", true},
		{"ping", "+PONG ", "", true},
	} {
		var args [][]byte
		for word := range strings.FieldsSeq(x.command) {
			args = append(args, []byte(word))
		}
		fields := operate.LayoutOf(args, resp.Reply{}).Fields
		if got, passes := interpretDecision(replyOf(t, x.reply), fields); got != x.want || passes != x.passes {
			t.Errorf("%s %s: %q, %v, want %q, %v", x.command, x.reply, got, passes, x.want, x.passes)
		}
	}
}
