package introspect

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestWhatThereIsNot(t *testing.T) {
	s := newServer()
	refused := "-ERR This instance has cluster support disabled\r\n"
	runSteps(t, s, []step{
		{line: "TIME", two: "*2\r\n$10\r\n1700000123\r\n$6\r\n456789\r\n"},
		{line: "ROLE", two: "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"},
		{line: "WAIT 1 100", two: ":0\r\n"},
		{line: "WAIT x 100", two: "-ERR value is not an integer or out of range\r\n"},
		{line: "WAIT +1 0", two: "-ERR value is not an integer or out of range\r\n"},
		{line: "WAIT 1 00", two: "-ERR value is not an integer or out of range\r\n"},
		{line: "WAIT 1 -1", two: "-ERR value is not an integer or out of range\r\n"},
		{line: "SAVE", two: "-ERR persistence is disabled: the server runs with --durability none\r\n"},
		{line: "BGSAVE", two: "-ERR persistence is disabled: the server runs with --durability none\r\n"},
		{line: "LASTSAVE", two: ":1700000000\r\n"},
		{line: "DEBUG CLOCK 1", two: "-ERR DEBUG command not allowed: start the server with --enable-debug-command\r\n"},
		{line: "DEBUG CLOCK REAL", two: "-ERR DEBUG command not allowed: start the server with --enable-debug-command\r\n"},
		{line: "DEBUG RESET", two: "-ERR DEBUG command not allowed: start the server with --enable-debug-command\r\n"},
		{line: "CLUSTER INFO", two: refused},
		{line: "CLUSTER SLOTS", two: refused},
		{line: "CLUSTER SHARDS", two: refused},
		{line: "CLUSTER NODES", two: refused},
		{line: "CLUSTER LINKS", two: refused},
		{line: "CLUSTER MYID", two: refused},
		{line: "CLUSTER KEYSLOT x", two: refused},
	})
}

func TestSaving(t *testing.T) {
	s := newServer()
	p := &fakePersist{}
	s.Persist = p
	runSteps(t, s, []step{
		{line: "SAVE", two: "+OK\r\n"},
		{line: "BGSAVE", two: "+Background saving started\r\n"},
		{line: "BGSAVE schedule", two: "+Background saving started\r\n"},
		{line: "BGSAVE x", two: "-ERR syntax error\r\n"},
		{line: "BGSAVE SCHEDULE x", two: "-ERR syntax error\r\n"},
		{line: "LASTSAVE", two: ":1700000000\r\n"},
	})
	if p.saves != 2 || p.background != 4 {
		t.Errorf("%d saves and %d in the background, want 2 and 4", p.saves, p.background)
	}
	p.info.LastSave = time.Unix(1_700_000_099, 999)
	p.err = errors.New("disk full:\r\n+OK")
	runSteps(t, s, []step{
		{line: "LASTSAVE", two: ":1700000099\r\n"},
		{line: "SAVE", two: "-ERR the state could not be saved: disk full:  +OK\r\n"},
		{line: "BGSAVE", two: "-ERR the state could not be saved: disk full:  +OK\r\n"},
	})
}

func TestDebug(t *testing.T) {
	s := newServer()
	d := &fakeDebug{}
	s.Debug = d
	conn := newConn(s)
	for _, line := range []string{"CLOCK 0", "CLOCK 4611686018427387903", "CLOCK 5", "CLOCK real", "RESET"} {
		if got := call(t, s, conn, append([]string{"DEBUG"}, strings.Fields(line)...)...); got != "+OK\r\n" {
			t.Errorf("%s: %q", line, got)
		}
	}
	if got := fmt.Sprint(d.log); got != "[freeze 0 freeze 4611686018427387903 freeze 5 run reset]" {
		t.Errorf("did %s", got)
	}
	for _, bad := range []string{"4611686018427387904", "-1", "1.5", "+1", "01", "", "x", "18446744073709551616", "+", "+-1s", "+1M", "+60000d", "2030-02-30", "1969-12-31", "2116-02-21", "9999-01-01"} {
		want := "-ERR invalid time '" + bad + "': want +60s, 2030-02-01, 2030-02-01T09:00:00Z, unix nanoseconds or REAL, for a time from 1970 to 2116-02-20\r\n"
		if got := call(t, s, conn, "DEBUG", "CLOCK", bad); got != want {
			t.Errorf("%q: %q", bad, got)
		}
	}
	if len(d.log) != 5 {
		t.Error("a refused time was set")
	}
}

func TestDebugClockTakesStepsAndDates(t *testing.T) {
	for arg, want := range map[string]int64{
		"+60s":                        60e9 + 1000,
		"+1d12h":                      36*3600e9 + 1000,
		"+0s":                         1000,
		"2030-02-01":                  1896134400e9,
		"2030-02-01T09:00:00":         1896166800e9,
		"2030-02-01T09:00:00+01:00":   1896163200e9,
		"2030-02-01T09:00:00.000001Z": 1896166800e9 + 1000,
	} {
		s, d := newServer(), &fakeDebug{}
		s.Debug = d
		reply := call(t, s, newConn(s), "DEBUG", "CLOCK", arg)
		if got := fmt.Sprint(d.log); reply != "+OK\r\n" || got != fmt.Sprintf("[freeze %d]", want) {
			t.Errorf("%s: replied %q and did %s, want a freeze at %d", arg, reply, got, want)
		}
	}
}
