package httpmatch

import (
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/rulekey"
)

var parameters, escapes = regexp.MustCompile(`;[^/]*`), regexp.MustCompile(`%[[:xdigit:]]{2}`)

// FuzzPath compares Path, which is part of stored keys, with its plain definition.
func FuzzPath(f *testing.F) {
	for _, uri := range []string{"", "/a/../B;c/%2F%zz%4?d#e", "http://a", "http://a//b/", "a;b", "/%C3%9C/%ff/Ü", "#?", "%2f%3b"} {
		f.Add(uri)
	}
	f.Fuzz(func(t *testing.T, uri string) {
		var r Request
		r.RawPath, r.Query = SplitURI(uri)
		want := uri
		if end := strings.IndexAny(want, "?#"); end >= 0 {
			want = want[:end]
		}
		if _, rest, ok := strings.Cut(want, "://"); ok && want[0] != '/' {
			_, want, _ = strings.Cut(rest, "/")
		}
		want = escapes.ReplaceAllStringFunc(parameters.ReplaceAllString(want, ""), func(s string) string {
			s, _ = url.PathUnescape(s)
			return s
		})
		want = path.Clean("/" + strings.ToLower(want))
		if r.Path() != want {
			t.Errorf("%q is cleaned to %q, want %q", uri, r.Path(), want)
		}
	})
}

func TestQueryValue(t *testing.T) {
	const ambiguous = "?"
	for want, queries := range map[string][]string{
		"alice": {"api_key=alice", "a=1&api_key=alice&", "%61pi%5Fkey=%61lic%65", "api_key=ALICE", "api_key=+alice%20%09", "api_key=%C2%A0alice",
			"api_key=alice&api_key=Alice", "api_key=alice&API_KEY=alice", "a=1;b=%zz&api_key=alice", "api_key=alice&api_key[x]=1&api_keys=2"},
		"a+b":   {"api_key=a+b", "api_key=a%20b", "api_key=a%2Bb"},
		"a;b=c": {"api_key=a%3Bb=c", "api_key=a%3bb%3Dc"},
		"7":     {"api_key=7", "api_key=007", "api_key=%2B7"},
		"0":     {"api_key=000"},
		"0a":    {"api_key=0A"},
		"100%":  {"api_key=100%", "api_key=100%25"},
		"ü":     {"api_key=%C3%9C", "api_key=ü"},
		"+":     {"api_key=+", "api_key=%20%20"},
		"":      {"", "api_key", "api_key=", "api_key=&api_key=", "xapi_key=1", "a=api_key=1", "a=%26api_key=1"},
		ambiguous: {"api_key=a&api_key=b", "api_key=&api_key=a", "api_key=a&api_key", "api_key=a;x=1", "api_key=;a", "x=1;api_key=a", "api_key=a#1",
			"x#&api_key=a", "API_KEY=a", "api.key=a", "api+key=a", "api[key=a", "+api_key=a", "api_key[]=a", "api_key%5B0%5D=a", "[api_key]=a",
			"api_key%00x=a", "api_key=a%00b", "api_key=a&Api_Key=b"},
	} {
		for _, query := range queries {
			r := Request{Query: query}
			got, ok := r.QueryValue("api_key")
			if !ok {
				got = ambiguous
			}
			if got != want {
				t.Errorf("%s: %q, want %q", query, got, want)
			}
		}
	}
}

// FuzzQuery: unless it is refused, a query is counted by every value that a backend in Go reads from it.
func FuzzQuery(f *testing.F) {
	for _, query := range []string{"k=a&k=A", "k=%zz&k=b", "a;k=1&k=1", "%6b=+07", "k[]=1", "k=%C3+%9C"} {
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, query string) {
		r := Request{Query: query}
		got, ok := r.QueryValue("k")
		values, _ := url.ParseQuery(query)
		for _, v := range values["k"] {
			if want := rulekey.Value("query:k", v); ok && got != want {
				t.Errorf("%q is counted as %q, but the backend reads %q", query, got, want)
			}
		}
		if again := rulekey.Value("query:k", got); again != got {
			t.Errorf("%q is looked up as %q", got, again)
		}
	})
}
