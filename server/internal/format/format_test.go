package format

import (
	"encoding/json"
	"strconv"
	"testing"
)

func FuzzFormatsLikeTheStandardLibrary(f *testing.F) {
	for n := int64(1); n < 1e18; n *= 10 {
		f.Add(n, "api")
		f.Add(n-1, "\"<\xff\u2028\n")
		f.Add(-n, "")
	}
	f.Fuzz(func(t *testing.T, n int64, text string) {
		if got, want := string(AppendInt([]byte("x"), n)), "x"+strconv.FormatInt(n, 10); got != want {
			t.Errorf("%s, want %s", got, want)
		}
		if want, _ := json.Marshal(text); string(AppendJSON(nil, text)) != string(want) {
			t.Errorf("%s, want %s", AppendJSON(nil, text), want)
		}
	})
}
