package resp

import (
	"strings"
	"testing"
)

func TestDeprecatedQuote(t *testing.T) {
	long := strings.Repeat("x", QuoteMax)
	for arg, want := range map[string]string{"a\n": `'a\n'`, long: "'" + long + "'", long + "y": "'" + long + "'..."} {
		if got := string(AppendQuoted([]byte("-"), []byte(arg))); got != "-"+want || Quote([]byte(arg)) != want {
			t.Errorf("got %s, want -%s", got, want)
		}
	}
}

func FuzzDeprecatedCutInts5(f *testing.F) {
	f.Add(int64(-1), []byte("*5\r\n:1\r\n:\r\n"))
	f.Fuzz(func(t *testing.T, x int64, noise []byte) {
		CutInts5(noise)
		var w Writer
		w.Ints5And(1, 1, 2, 3, x, 5)
		w.Simple("ok")
		if n, rest, ok := CutInts5(w.B); !ok || n != [5]int64{1, 2, 3, x, 5} || string(rest) != "+ok\r\n" {
			t.Errorf("%q: %v, %q, %v", w.B, n, rest, ok)
		}
	})
}
