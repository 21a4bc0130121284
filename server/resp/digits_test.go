package resp

import (
	"strconv"
	"testing"
)

func FuzzAppendInt(f *testing.F) {
	for n := int64(1); n < 1e18; n *= 10 {
		f.Add(n)
		f.Add(n - 1)
		f.Add(-n)
	}
	f.Fuzz(func(t *testing.T, n int64) {
		text := strconv.FormatInt(n, 10)
		if got := string(AppendInt([]byte("x"), n)); got != "x:"+text+"\r\n" {
			t.Errorf("%d is written as %q", n, got)
		}
		if got := string(appendDecimal(nil, n)); got != text {
			t.Errorf("%d is written as %q", n, got)
		}
	})
}
