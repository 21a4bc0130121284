package check

import (
	"reflect"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// FuzzRow reads back a row with more fields than are known, each part of it, and any bytes.
func FuzzRow(f *testing.F) {
	f.Add(int64(1), int64(-1), "", []byte("*7\r\n:1\r\n"))
	f.Add(int64(-1<<63), int64(1<<63-1), "OOM a\r\nb", []byte("*9223372036854775807\r\n$9223372036854775807\r\n"))
	f.Fuzz(func(t *testing.T, a, b int64, problem string, noise []byte) {
		text := redcon.AppendArray(redcon.AppendArray(nil, 1), 9)
		for _, n := range []int64{a, b, 3, b, a} {
			text = redcon.AppendInt(text, n)
		}
		text = redcon.AppendBulkString(redcon.AppendString(text, "later"), problem)
		text = redcon.AppendInt(redcon.AppendNull(redcon.AppendArray(text, 1)), 9)
		r := resp.NewCursor(append(text, noise...))
		got, err := ReadRows(&r, CmdEnforce, nil)
		want := []Row{{Allowed: a, Limit: b, Remaining: 3, WaitMs: b, ResetMs: a, Reason: "later", Error: problem}}
		if err != nil || !reflect.DeepEqual(got, want) || len(r.Rest()) != len(noise) {
			t.Errorf("%q: %v %v, with %d bytes left", text, got, err, len(r.Rest()))
		}
		for _, cmd := range []Command{CmdLimit, CmdLimitAll, CmdEnforce} {
			r = resp.NewCursor(noise)
			_, _ = ReadRows(&r, cmd, nil) // it must end, without a panic
		}
		for n := range min(len(text), 300) {
			r = resp.NewCursor(text[:n])
			if got, err := ReadRows(&r, CmdEnforce, nil); err == nil {
				t.Errorf("%q is read as %v", text[:n], got)
			}
		}
	})
}

func TestRowsAreReadAsTheyWereWritten(t *testing.T) {
	rows := []Row{
		{Policy: []byte("api"), Allowed: 1, Limit: 20, Remaining: -3, WaitMs: 9000, ResetMs: 1 << 40, Reason: ReasonOK},
		{Policy: []byte("jobs"), Limit: 2, WaitMs: 500, Reason: ReasonQuota, HasLease: true},
		{Policy: []byte("slots"), Allowed: 1, Reason: ReasonOK, HasLease: true, Lease: []byte("a\r\nb")},
	}
	for _, proto := range []uint8{resp.RESP2, resp.RESP3} {
		w := resp.Writer{Proto: proto}
		WriteLimitAllReply(&w, rows)
		if head := "*4\r\n:0\r\n:1\r\n:500\r\n"; string(w.B[:len(head)]) != head {
			t.Errorf("%q, want a denial by the second limit with its wait", w.B)
		}
		r := resp.NewCursor(w.B)
		if got, err := ReadRows(&r, CmdLimitAll, nil); err != nil || !reflect.DeepEqual(got, rows) || len(r.Rest()) > 0 {
			t.Errorf("RESP%d: %+v, %v", proto, got, err)
		}
	}
}

func TestEveryReasonOfTheEngineAndEveryModeHasAConstant(t *testing.T) {
	known := map[Reason]bool{}
	for _, r := range reasons {
		known[r] = true
	}
	for r := policy.Reason(0); r.String() != "other"; r++ {
		if reason := Reason(r.String()); !known[reason] {
			t.Errorf("reason %s", r)
		}
	}
	for _, mode := range policy.FailModes {
		if reason := ReasonOfMode(mode); !known[reason] || !reason.IsFailureMode() {
			t.Errorf("mode %s", mode)
		}
	}
}
