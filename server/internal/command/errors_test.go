package command

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/check"
)

// The first word of an error is what programs match, and the rest is what
// people read: both are fixed here.
func TestErrorLines(t *testing.T) {
	arg := []byte("5/x")
	for _, c := range []struct{ got, want string }{
		{ErrOption(arg, "PEEK or FORCE"), "ERR invalid option '5/x': want PEEK or FORCE"},
		{check.ErrOptionTwice("PEEK"), "ERR option PEEK is given twice"},
		{check.ErrOptionsExclude("PEEK", "FORCE"), "ERR options PEEK and FORCE cannot be used together"},
		{ErrFill([]byte("9"), []byte("1/w")), "ERR capacity '9' at rate '1/w' takes more than 146 years to fill: want a lower capacity or a higher rate"},
		{ErrArity(commands.Named([]byte("del"))), "ERR wrong number of arguments for 'del' command"},
		{ErrArity(commands.Named([]byte("throttle"))), "ERR wrong number of arguments for 'throttle' command: THROTTLE key capacity rate [cost] [PEEK | FORCE | ATMOST] [ID id [TTL period]]"},
		{ErrArity(commands.Named([]byte("cl.throttle"))), "ERR wrong number of arguments for 'cl.throttle' command: CL.THROTTLE key max_burst count period [quantity]"},
		{ErrArity(commands.Named([]byte("policy|get"))), "ERR wrong number of arguments for 'policy|get' command: POLICY GET name"},
		{ErrEngine(engine.ErrWrongType), ErrWrongType},
		{ErrEngine(fmt.Errorf("x: %w", engine.ErrOOM)), ErrOOM},
		{ErrEngine(errors.New("other")), "ERR other"},
		{ErrNoAuth, "NOAUTH Authentication required."},
		{ErrWrongPass, "WRONGPASS invalid username-password pair or user is disabled."},
		{ErrNoProto, "NOPROTO unsupported protocol version"},
		{ErrSyntax, "ERR syntax error"},
		{ErrNoCluster, "ERR This instance has cluster support disabled"},
	} {
		if c.got != c.want {
			t.Errorf("got  %s\nwant %s", c.got, c.want)
		}
	}
}

// TestWrongArgumentsAreToldWithWhatIsAllowed: of several the first.
func TestWrongArgumentsAreToldWithWhatIsAllowed(t *testing.T) {
	const units, period = "a whole number from 1 to 9007199254740991", "a time like 30s, 15m, 1h or 1d (a plain number is seconds), from 1ms to 73 years"
	r := newRoom(t)
	for line, want := range map[string]string{
		"THROTTLE k 1 5/x":             "rate '5/x': want N or N/P with P like 30s, m, 1h",
		"THROTTLE k 5/x 5/x":           "capacity '5/x': want " + units,
		"WINDOW k 5/x 5/x":             "limit '5/x': want " + units,
		"WINDOW k 1 5/x":               "period '5/x': want " + period,
		"WINDOW k 1000001 1 LOG":       "limit '1000001': want a whole number from 1 to 1000000 for LOG",
		"LEAK k 1 1 5/x":               "cost '5/x': want a whole number from 0 to 9007199254740991",
		"REFUND k 5/x AGE 5/x":         "units '5/x': want a whole number from 0 to 9007199254740991",
		"REFUND k 1 AGE 5/x OF 5/x":    "age '5/x': want " + period,
		"REFUND k 1 AGE 1 OF 5/x":      "taken '5/x': want a whole number from 0 to 9007199254740991",
		"CL.THROTTLE k 5/x 0 0":        "max_burst '5/x': want a whole number from 0 to 9007199254740990",
		"CL.THROTTLE k 1 0 0":          "count '0': want " + units,
		"CL.THROTTLE k 1 1 9223372037": "period '9223372037': want whole seconds from 1 to 9223372036",
		"CL.THROTTLE k 1 1 1 5/x":      "quantity '5/x': want a whole number from 0 to 9007199254740991",
		"ACQUIRE k 0 5/x":              "limit '0': want " + units,
		"ACQUIRE k 1 5/x":              "ttl '5/x': want " + period,
		"ACQUIRE k 1 1 5/x":            "cost '5/x': want a whole number from 0 to 9007199254740991",
		"RENEW k a 5/x":                "ttl '5/x': want " + period,
		"SCAN 0 COUNT 0":               "count '0': want " + units,
	} {
		if got := r.do(strings.Fields(line)...) + r.do("PTTL", "k"); got != "-ERR invalid "+want+"\r\n:-2\r\n" {
			t.Errorf("%s: %q, want %s", line, got, want)
		}
	}
	if got := r.do("THROTTLE", "", "1", "1"); got != "-ERR invalid key '': want 1 to 4096 bytes\r\n" {
		t.Errorf("an empty key: %q", got)
	}
}

// Clients resend by themselves on certain words; none of them may begin an
// error that a command replies.
func TestErrorWordsAreThoseOfTheContract(t *testing.T) {
	word := regexp.MustCompile(`^(ERR|WRONGTYPE|NOAUTH|WRONGPASS|NOPROTO|OOM) [^\r\n]+$`)
	for _, line := range []string{ErrSyntax, ErrInternal, ErrWrongType, ErrOOM, ErrNoAuth, ErrWrongPass, ErrNoProto, ErrNoPassword,
		ErrNoCluster, ErrNoDebug, ErrCursor} {
		if !word.MatchString(line) || strings.Contains(strings.ToLower(line), "max number of clients") {
			t.Errorf("%q", line)
		}
	}
}

func TestErrorsNeverBreakTheLine(t *testing.T) {
	evil := []byte("\r\n+OK\r\n" + strings.Repeat("x", 1000))
	for _, line := range []string{ErrInvalid("x", evil, "y"), ErrOption(evil, "x"), ErrFill(evil, evil), ErrUnknownSub("client", evil), ErrUnknown([][]byte{evil, evil})} {
		if strings.ContainsAny(line, "\r\n") || len(line) > 400 {
			t.Errorf("%d bytes: %q", len(line), line)
		}
	}
}

// TestHabitsOfRedisGetAHint fails when someone who types what Redis has is
// told only that it is unknown.
func TestHabitsOfRedisGetAHint(t *testing.T) {
	for name, want := range map[string]string{
		"Shutdown": "SIGTERM", "MONITOR": "INFO",
	} {
		got := ErrUnknown([][]byte{[]byte(name), []byte("x")})
		if !strings.HasPrefix(got, "ERR unknown command '"+name+"', with args beginning with: 'x' (") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want a hint at %s", name, got, want)
		}
		if cmd, _ := commands.Find([][]byte{[]byte(name), []byte("x")}); cmd != nil {
			t.Errorf("%s exists", name)
		}
	}
	// The page that each names is there, and its heading.
	pages := regexp.MustCompile(`see (docs/[a-z/]+\.md)(?:#([a-z-]+))?`)
	for name, text := range unknownHints {
		m := pages.FindStringSubmatch(text)
		if m == nil {
			t.Errorf("%s: %q names no page", name, text)
			continue
		}
		page, err := os.ReadFile("../../../" + m[1])
		headings := strings.ReplaceAll(strings.ToLower(string(page)), " ", "-")
		if err != nil || (m[2] != "" && !strings.Contains(headings, "\n##-"+m[2]+"\n")) {
			t.Errorf("%s: %q names a page that is not there: %v", name, text, err)
		}
	}
	if got := ErrUnknown([][]byte{[]byte("NOPE")}); got != "ERR unknown command 'NOPE', with args beginning with: " {
		t.Errorf("NOPE: %q", got)
	}
}
