package dispatch

import (
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

func FuzzRedactLeavesNothingOfAClientsText(f *testing.F) {
	for _, text := range []string{"", "token", `it's "x" \`, "\r\n\xff", string(make([]byte, 500))} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got := redact("ERR a policy's rate "+policy.Quote(text)+": want "+policy.Quote(text), causeInvalid)
		if want := "ERR a policy's rate (redacted): want (redacted)"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
	})
}

func TestMayHave(t *testing.T) {
	for replies, want := range map[string]bool{
		"": false, "*2\r\n:-1\r\n:-2\r\n": false, "$1\r\na-": false, "-ERR x\r\n": true, ":-1\r\n*1\r\n-ERR x\r\n": true,
	} {
		if got := MayHaveError([]byte(replies)); got != want {
			t.Errorf("%q: %v, want %v", replies, got, want)
		}
	}
}
