package rules

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/policy"
)

const example = `# Limits of the shop.
policies:
  uploads:
    sliding-window: {limit: 1000000, period: 1h}
    unit: content-bytes
    fail: open
    scale: 80
  api:
    token-bucket: {capacity: 20, rate: 100/m}
    jitter: 10
    ban: {after: 5, within: 1m, for: 10m}
  jobs:
    concurrency:
      ttl: 60
      limit: "3"
    shadow: true
  short: {capacity: 20, rate: 100/minute, shadow: true}
  queue:
    leaky-bucket: {capacity: 5, rate: 0.5}
    shadow: false
  # Names and numbers are taken as they are written.
  007: {fixed-window: {limit: 010, period: 1d}}
  null: {sliding-log: {limit: 1000000, period: 250ms}}
`

// say writes policies as the words of POLICY SET, a line each.
func say(policies []policy.Policy) string {
	var b strings.Builder
	for _, p := range policies {
		fmt.Fprintf(&b, "%s %s\n", p.Name, strings.Join(p.Words(), " "))
	}
	return b.String()
}

func TestParse(t *testing.T) {
	f, err := ParsePolicies("f", []byte(example))
	if err != nil {
		t.Fatal(err)
	}
	const want = `007 fixed-window 10 1d
api token-bucket 20 100/m JITTER 10 BAN 5 1m 10m
jobs concurrency 3 1m SHADOW
null sliding-log 1000000 250ms
queue leaky-bucket 5 5/10s
short token-bucket 20 100/m SHADOW
uploads sliding-window 1000000 1h UNIT content-bytes FAIL open SCALE 80
`
	if got := say(f.All); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	for _, p := range f.All {
		if !p.File {
			t.Errorf("%s does not say that it comes from a file", p.Name)
		}
	}
}

func TestBorrow(t *testing.T) {
	const bucket, window = "capacity: 200, rate: 5/s", "fixed-window: {limit: 5, period: 1m}"
	const want = "want no, or a period from 10ms to 10m"
	for _, x := range []struct{ limit, value, want string }{
		{bucket, "no", " BORROW no"},
		{bucket, "false", " BORROW no"},
		{bucket, "'Off'", " BORROW no"},
		{bucket, "true", ""},
		{bucket, "250ms", " BORROW 250ms"},
		{bucket, "1", " BORROW 1s"},
		{bucket, "0", "f:2:15: invalid horizon '0': " + want},
		{bucket, "1h", "f:2:15: invalid horizon '1h': " + want},
		{bucket, "never", "f:2:15: invalid horizon 'never': " + want},
		{window, "no", "only a token bucket lends tokens: leave out BORROW for fixed-window"},
		{window, "true", "f:2:7: only a token bucket lends tokens: leave out borrow for fixed-window"},
	} {
		f, err := ParsePolicies("f", fmt.Appendf(nil, "policies:\n  a: {borrow: %s, %s}", x.value, x.limit))
		if err != nil {
			if x.want == "" || !strings.HasSuffix(err.Error(), x.want) {
				t.Errorf("borrow: %s: %v, want %q", x.value, err, x.want)
			}
		} else if got := say(f.All); got != "a token-bucket 200 5/s"+x.want+"\n" {
			t.Errorf("borrow: %s: %s, want %q", x.value, got, x.want)
		}
	}
}

func TestNoPoliciesMustBeSaid(t *testing.T) {
	for _, text := range []string{"policies: {}", "---\r\npolicies: {} # none\r\n...\r\n"} {
		if f, err := ParsePolicies("f", []byte(text)); err != nil || len(f.All) != 0 || f.Hash == "" {
			t.Errorf("%q: %+v, %v", text, f, err)
		}
	}
}

func TestHashIsOfTheMeaning(t *testing.T) {
	hash := func(text string) string {
		f, err := ParsePolicies("f", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return f.Hash
	}
	base := hash("policies:\n  a: {fixed-window: {limit: 5, period: 1m}}\n  b: {concurrency: {limit: 5, ttl: 60}}\n")
	for _, same := range []string{
		"# other\npolicies: {b: {concurrency: {ttl: 1m, limit: 5}}, 'a': {shadow: false, scale: 100, fixed-window: {limit: 5, period: 60s}}}",
	} {
		if hash(same) != base {
			t.Errorf("%s has another hash", same)
		}
	}
	for _, other := range []string{
		"policies: {}",
		"policies:\n  a: {fixed-window: {limit: 5, period: 1m}}\n",
		"policies:\n  a: {fixed-window: {limit: 5, period: 1m}}\n  c: {concurrency: {limit: 5, ttl: 60}}\n",
		"policies:\n  a: {fixed-window: {limit: 5, period: 1m}}\n  b: {concurrency: {limit: 5, ttl: 61}}\n",
		"policies:\n  a: {fixed-window: {limit: 5, period: 1m}}\n  b: {concurrency: {limit: 5, ttl: 60}, shadow: true}\n",
	} {
		if hash(other) == base {
			t.Errorf("%s has the same hash", other)
		}
	}
}

// toYAML writes a policy's words in the file's form, in flow or block style and
// with keys in any order.
func toYAML(t *rapid.T, p *policy.Policy) string {
	args := p.Words()
	var keys []string
	group := func(key string, params ...string) {
		fields := make([]string, len(params))
		for i, name := range params {
			fields[i] = name + ": " + args[1+i]
		}
		fields = rapid.Permutation(fields).Draw(t, key)
		if rapid.Bool().Draw(t, key+" in a line") {
			keys = append(keys, "    "+key+": {"+strings.Join(fields, ", ")+"}\n")
		} else {
			keys = append(keys, "    "+key+":\n      "+strings.Join(fields, "\n      ")+"\n")
		}
		args = args[1+len(params):]
	}
	switch args[0] {
	case "token-bucket", "leaky-bucket":
		group(args[0], "capacity", "rate")
	case "concurrency":
		group(args[0], "limit", "ttl")
	default:
		group(args[0], "limit", "period")
	}
	for len(args) > 0 {
		switch args[0] {
		case "SHADOW":
			keys, args = append(keys, "    shadow: true\n"), args[1:]
		case "BAN":
			group("ban", "after", "within", "for")
		default:
			keys, args = append(keys, "    "+strings.ToLower(args[0])+": '"+args[1]+"'\n"), args[2:]
		}
	}
	return "  " + p.Name + ":\n" + strings.Join(rapid.Permutation(keys).Draw(t, "keys"), "")
}

// Whatever POLICY SET can say, the file can.
func TestFileSaysWhatCommandsSay(t *testing.T) {
	if n := reflect.TypeFor[policy.Policy]().NumField(); n != 25 { // ten are about overrides, grants, migration, recording, edits, a selected tier and a lifetime's beginning, which no command sets
		t.Fatalf("a policy has %d fields: has the new one a key in the file, and is it drawn here?", n)
	}
	// A capacity of 80 fills within 146 years even at 1/80w.
	number := func(t *rapid.T) string { return fmt.Sprint(rapid.IntRange(1, 80).Draw(t, "number")) }
	period := func(t *rapid.T) string {
		return number(t) + rapid.SampledFrom([]string{"ms", "s", "m", "h", "d", "w"}).Draw(t, "unit")
	}
	rapid.Check(t, func(t *rapid.T) {
		var want []policy.Policy
		text := "policies:\n"
		names := rapid.SliceOfNDistinct(rapid.StringMatching(`x[A-Za-z0-9_.-]{0,5}`), 1, 5, rapid.ID[string]).Draw(t, "names")
		for _, name := range names {
			word := rapid.SampledFrom([]string{"token-bucket", "leaky-bucket", "fixed-window", "sliding-window", "sliding-log", "concurrency", "calendar-window"}).Draw(t, "algorithm")
			line := word + " " + number(t) + " " + period(t)
			if strings.HasSuffix(word, "bucket") {
				line = word + " " + number(t) + " " + number(t) + "/" + period(t)
			} else if word == "calendar-window" {
				line = word + " " + number(t) + rapid.SampledFrom([]string{" day", " month TZ Asia/Tokyo", " month DAY 31", " week HISTORY 12"}).Draw(t, "calendar")
			}
			for _, option := range []string{
				"UNIT " + rapid.SampledFrom([]string{"requests", "content-bytes", "concurrent-requests"}).Draw(t, "unit"),
				"FAIL " + rapid.SampledFrom([]string{"error", "open", "closed", "local"}).Draw(t, "fail"),
				"SHADOW", "JITTER " + number(t), "SCALE " + number(t),
				"BAN " + number(t) + " " + period(t) + " " + period(t),
			} {
				if rapid.Bool().Draw(t, "option") {
					line += " " + option
				}
			}
			if word == "token-bucket" {
				line += rapid.SampledFrom([]string{"", " BORROW no", " BORROW 250ms", " BORROW 10m"}).Draw(t, "borrow")
			}
			var args [][]byte
			for w := range strings.FieldsSeq(line) {
				args = append(args, []byte(w))
			}
			p, err := policy.Parse([]byte(name), args)
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			p.File = true
			want = append(want, p)
			text += toYAML(t, &p)
		}
		got, err := ParsePolicies("f", []byte(text))
		if err != nil {
			t.Fatalf("%s\n%v", text, err)
		}
		slices.SortFunc(want, func(a, b policy.Policy) int { return strings.Compare(a.Name, b.Name) })
		if !slices.Equal(got.All, want) {
			t.Fatalf("%s\n got %+v\nwant %+v", text, got.All, want)
		}
	})
}

func TestRead(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	if f, err := ReadPolicies(write("good", example)); err != nil || len(f.All) != 7 {
		t.Errorf("%+v, %v", f, err)
	}
	bad := write("bad", "policies: 5\n")
	if f, err := ReadPolicies(bad); f != nil || err == nil || !strings.HasPrefix(err.Error(), bad+":1:11: want policies by name") {
		t.Errorf("%+v, %v", f, err)
	}
	absent := filepath.Join(dir, "absent")
	if _, err := ReadPolicies(absent); !errors.Is(err, fs.ErrNotExist) || err.Error() != absent+": the file cannot be read: no such file or directory" {
		t.Error(err)
	}
	const text = "policies: {}\n#"
	large := write("large", text+strings.Repeat("x", maxBytes-len(text)+1))
	if _, err := ReadPolicies(large); err == nil || err.Error() != large+": the file is larger than 4 MiB" {
		t.Errorf("more than 4 MiB: %v", err)
	}
}
