package format

import (
	"encoding/json"
	"testing"
)

func TestCount(t *testing.T) {
	for n, want := range map[int64]string{0: "0 keys", 1: "1 key", 999: "999 keys", 24180: "24,180 keys", -100: "-100 keys", -1234567: "-1,234,567 keys"} {
		if got := Count(n, "key", "keys"); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func FuzzFormatsLikeTheStandardLibrary(f *testing.F) {
	f.Add("api")
	f.Add("\"<\xff\u2028\n")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		if want, _ := json.Marshal(text); string(AppendJSON(nil, text)) != string(want) {
			t.Errorf("%s, want %s", AppendJSON(nil, text), want)
		}
	})
}
