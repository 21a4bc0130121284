package rules

import "testing"

func TestCounterNamesDoNotDependOnTheUnicodeVersion(t *testing.T) {
	for path, want := range map[string]string{
		"/é\U0001F600": "@fixed-window-6c91d545",
		"/\u2FFC":      "@fixed-window-07cb6d6c", // new in Unicode 15.1
		"/\U0001FAE9":  "@fixed-window-07ed8f65", // new in Unicode 16.0
	} {
		all, err := parseRequests("f", []byte("rules: [{limit: fixed-window 1 1h, match: {path: '"+path+"'}}]"))
		if err != nil {
			t.Fatal(err)
		}
		if got := all[0].Counter; got != want {
			t.Errorf("%+q counts under %s, want %s", path, got, want)
		}
	}
}
