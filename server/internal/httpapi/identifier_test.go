package httpapi

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

func TestInvalidUnicodeMergesNoNames(t *testing.T) {
	for name, cause := range map[string]string{
		"job\xfc": "the byte 0xfc", "\xed\xa0\x80": "the byte 0xed", `job\ud801`: `the lone surrogate \ud801`, `\uDC00\ud800`: `the lone surrogate \uDC00`,
		"job\ufffd": "", `job\ufffd`: "", `\ud83d\ude00`: "", `\\ud800`: "", "Müller": "",
	} {
		for _, c := range []struct{ path, body, member string }{
			{"check", "{'id':'?','checks':[{'policy':'tokens','key':'k'}]}", "id"},
			{"check", "{'checks':[{'policy':'jobs','key':'k','lease':'?'}]}", "checks[0].lease"},
			{"check", "{'id':'a','checks':[{'policy':'tokens','key':'k'},{'policy':'tokens','key':'?'}]}", "checks[1].key"},
			{"check", "{'checks':[{'policy':'tokens','key':'?'}],'mode':'consume'}", "checks[0].key"},
			{"check", "{'max_wait':'0','checks':[{'policy':'queue','key':'?'}]}", "checks[0].key"},
			{"settle", "{'checks':[{'policy':'jobs','key':'k','lease':'?'}]}", "checks[0].lease"},
			{"settle", "{'checks':[{'policy':'jobs','key':'?','lease':'a'}]}", "checks[0].key"},
		} {
			want := "200"
			if cause != "" {
				want = "400 invalid " + c.member + ": it has " + cause
			}
			body := strings.Replace(c.body, "?", name, 1)
			if got := summary(t, newHandler(t, billingPolicies...).send("/v1/"+c.path, body)); !strings.HasPrefix(got, want) {
				t.Errorf("%s %q: %s, want %s", c.path, body, got, want)
			}
		}
	}
}

func TestAPlainCheckLimitsAKeyWithInvalidUnicode(t *testing.T) {
	h := newHandler(t, billingPolicies...)
	for _, c := range [][2]string{{"M\xfcller", "200 ok:60:40"}, {`M\ud800ller`, "429 quota:0:40"}} {
		if got := summary(t, h.send("/v1/check", "{'checks':[{'policy':'tokens','key':'"+c[0]+"','cost':60}]}")); got != c[1] {
			t.Errorf("%q: %s, want %s", c[0], got, c[1])
		}
	}
}

// FuzzIdentifier: a string has a flaw exactly if the decoder makes a U+FFFD that was not sent.
func FuzzIdentifier(f *testing.F) {
	for _, text := range []string{"", "é\ufffd", `\uFFFD\xfc`, "\xef\xbf", `\ud800`, `\ud800\ud800\udc00`, `\ud800\\udc00`, `\\\ud83d\ude00\"`, `\udc00\ufffd`} {
		f.Add(text)
	}
	sent := regexp.MustCompile(`(?i)fffd`)
	f.Fuzz(func(t *testing.T, text string) {
		var id identifier
		if json.Unmarshal([]byte(`"`+text+`"`), &id) != nil {
			return
		}
		var decoded string
		text = sent.ReplaceAllString(strings.ReplaceAll(text, "\ufffd", "x"), "fffc")
		if err := json.Unmarshal([]byte(`"`+text+`"`), &decoded); err != nil || strings.Contains(decoded, "\ufffd") != (id.invalidUnicode != "") {
			t.Errorf("%q decodes to %q (%v), and has the flaw %q", text, decoded, err, id.invalidUnicode)
		}
	})
}
