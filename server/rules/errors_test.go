//go:build !race

package rules

import (
	"fmt"
	"strings"
	"testing"
)

func TestErrors(t *testing.T) {
	const (
		hint       = `which would omit all its policies: write "policies: {}" if that is meant`
		algorithms = "token-bucket, leaky-bucket, fixed-window, sliding-window, sliding-log, concurrency or calendar-window"
		wantPolicy = `want an algorithm and options, like "{token-bucket: {capacity: 20, rate: 100/m}}"`
		tb         = "token-bucket: {capacity: 1, rate: 1}"
	)
	for _, c := range []struct{ text, want string }{
		// Nothing.
		{"", "f:1:1: the file is empty, " + hint},
		{" \n# only a comment\n", "f:1:1: the file is empty, " + hint},
		{"---\n", "f:2:1: the file has only an empty YAML document, " + hint},
		{"policies:\n", "f:1:1: policies has no value, " + hint},
		{"{}", "f:1:1: the file has no policies, " + hint},

		// No text.
		{"policies: {}\n# \xff", "f:2:3: not UTF-8: save the file as UTF-8"},
		{"policies: {}\n#é\x00", "f:2:3: invalid control character U+0000"},
		{"policies:\n  a:\n \tx: 1", "f:3:2: the line is indented with a tab: use spaces"},

		// No YAML, or more than one.
		{"policies:\n  a: {}\n  b: {}\n c: {}\n  d: {}\n", "f:4:2: not YAML: did not find expected key"},
		{"policies:\n  a:\n    " + tb + "\n    jitter: 5: 6\n", "f:4:5: not YAML: mapping values are not allowed in this context"},
		{"policies:\n  a: {\n  b: *none}\n", "f:3:3: not YAML: unknown anchor 'none' referenced"},
		{"policies:\n  a: {jitter: 5\n  b: {}\n", "f:2:3: not YAML: did not find expected ',' or '}'"},
		{"policies:\n  a: {jitter: '5}\n  b: {}\n", "f:2:3: not YAML: found unexpected end of stream"},
		{"policies: {}\n---\npolicies: {}\n", "f:2:1: a second YAML document begins here: the file must have only one"},
		{"policies: {}\n---\n{", "f:3:1: not YAML: did not find expected node content"},

		// What YAML has beyond plain values.
		{"policies:\n  a: &x {" + tb + "}\n  b: *x\n", "f:2:6: anchors are not supported: remove '&x'\nf:3:6: aliases are not supported: write out what '*x' stands for"},
		{"policies: !!map {}", "f:1:11: tags are not supported: remove '!!map'"},
		{"policies:\n  a:\n    <<: {}\n    " + tb, "f:3:5: unknown key '<<': want capacity and rate, an algorithm (" + algorithms + ") or unit, fail, shadow, jitter, ban, scale, tz, day, borrow, history, tiers"},
		{"policies:\n  [a, b]: {}", "f:2:3: a list or mapping cannot be a key"},

		// Another structure.
		{"[]", `f:1:1: want "policies:" with policies by name`},
		{"policy: {}", "f:1:1: unknown key 'policy': want policies"},
		{"policies: {}\npolicies: {}", "f:2:1: 'policies' is given twice, first on line 1"},
		{"policies: []", `f:1:11: want policies by name, like "api: {token-bucket: {capacity: 20, rate: 100/m}}"`},
		{"policies:\n  a:\n", "f:2:5: " + wantPolicy},
		{"policies:\n  a: token-bucket\n", "f:2:6: " + wantPolicy},
		{"policies:\n  a b: {}", "f:2:3: invalid policy name 'a b': want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{"policies:\n  id: {}", "f:2:3: invalid policy name 'id': want a name other than ID and the algorithms"},
		{"policies:\n  a: {" + tb + "}\n  'a': {" + tb + "}", "f:3:3: 'a' is given twice, first on line 2"},

		// A policy's keys.
		{"policies:\n  a: {jitter: 5}", "f:2:3: a has no algorithm: want " + algorithms},
		{"policies:\n  a: {" + tb + ", sliding-log: {limit: 1, period: 1}}", "f:2:45: a policy can have only one algorithm: a already has token-bucket"},
		{"policies:\n  a:\n    Token-Bucket: {}", "f:3:5: unknown key 'Token-Bucket': want capacity and rate, an algorithm (" + algorithms + ") or unit, fail, shadow, jitter, ban, scale, tz, day, borrow, history, tiers"},
		{"policies:\n  a:\n    token-bucket: 20", "f:3:19: want token-bucket as a mapping with capacity, rate"},
		{"policies:\n  a:\n    token-bucket: {rate: 5}", "f:3:5: token-bucket lacks capacity: want capacity, rate"},
		{"policies:\n  a:\n    token-bucket: {rate: 5, burst: 5}", "f:3:29: unknown key 'burst' in token-bucket: want capacity, rate"},
		{"policies:\n  a:\n    " + tb + "\n    ban: {after: 5, for: 1m}", "f:4:5: ban lacks within: want after, within, for"},
		{"policies:\n  a:\n    " + tb + "\n    jitter: 5\n    jitter: 5", "f:5:5: 'jitter' is given twice, first on line 4"},
		{"policies:\n  a: {rate: 5, jitter: 5}", "f:2:7: token-bucket lacks capacity: want capacity, rate"},
		{"policies:\n  a: {rate: 5, " + tb + "}", "f:2:7: a policy can have only one algorithm: a already has token-bucket"},
		{"policies:\n  a: {rate: 5, rate: 6, capacity: 5}", "f:2:16: 'rate' is given twice, first on line 2"},
		{"policies:\n  a: {capacity: 0, rate: 5}", "f:2:17: invalid capacity '0': want a whole number from 1 to 9007199254740991"},

		// Values.
		{"policies:\n  a:\n    token-bucket: {capacity: 1e3, rate: 1}", "f:3:30: invalid capacity '1e3': want a whole number from 1 to 9007199254740991"},
		{"policies:\n  a:\n    token-bucket: {capacity: 1_000, rate: 1}", "f:3:30: invalid capacity '1_000': want a whole number from 1 to 9007199254740991"},
		{"policies:\n  a:\n    token-bucket:\n      rate: 5/x\n      capacity: 1\n", "f:4:13: invalid rate '5/x': want N or N/P with P like 30s, m, 1h"},
		{"policies:\n  a:\n    token-bucket: {capacity: , rate: 1}", "f:3:30: capacity has no value"},
		{"policies:\n  a:\n    token-bucket: {capacity: [1], rate: 1}", "f:3:30: capacity must be a single value"},
		{"policies:\n  a:\n    jitter: 101\n    " + tb, "f:3:13: invalid jitter '101': want a percentage from 0 to 100, without %"},
		{"policies:\n  a:\n    shadow: maybe\n    " + tb, "f:3:13: invalid shadow 'maybe': want true or false"},
		{"policies:\n  a:\n    ban: {for: 1y, after: 1, within: 1}\n    " + tb, "f:3:16: invalid ban duration '1y': want a time like 30s, 15m, 1h or 1d (a plain number is seconds), from 1ms to 73 years; months and years vary in length: write days (30d), or for a quota use calendar-window, like calendar-window 100 month"},
	} {
		f, err := ParsePolicies("f", []byte(c.text))
		if f != nil || err == nil {
			t.Errorf("%q: no error", c.text)
		} else if err.Error() != c.want {
			t.Errorf("%q:\n got %s\nwant %s", c.text, err, c.want)
		}
	}
}

// Ten errors are told at most, and those that are not told count as well.
func TestManyErrors(t *testing.T) {
	text, want := "policies:\n", ""
	for i := range 12 {
		text += fmt.Sprintf("  p%d: {token-bucket: {capacity: [], rate: 1}}\n", i)
		if i < 10 {
			want += fmt.Sprintf("\nf:%d:%d: capacity must be a single value", i+2, 32+len(fmt.Sprint(i)))
		}
	}
	if _, err := ParsePolicies("f", []byte(text)); err == nil || err.Error() != want[1:] {
		t.Errorf("got\n%v\nwant%s", err, want)
	}
}

func FuzzFile(f *testing.F) {
	for _, text := range []string{
		example, "policies: {}", "policies:\n  a: &x {concurrency: {limit: 1, ttl: 1}}\n  b: *x\n",
		"policies:\n  a: {\n", "? [a]\n: !!x |\n  5\n--- \n...", "policies: \"\\x41\n\"", "a: 1\n- b\n", "\r\r0",
		"policies:\n  a:\n    capacity: 1\n    rate: 1/s\n    tiers:\n      free:\n      pro: {capacity: 5, rate: 2/s}\n",
		"policies: {a: {calendar-window: {limit: 1, period: month}, history: 1, tiers: {pro: {limit: 5, soft: true}, all: unlimited}}}",
		"policies: {a: {calendar-window: {limit: 0, period: lifetime}, tiers: {day: {}, 1: {limit: 5, period: lifetime}}}}",
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := ParsePolicies("f", data)
		if err == nil {
			for i := range got.All {
				if err := got.All[i].Check(); err != nil {
					t.Errorf("%+v: %v", got.All[i], err)
				}
			}
			return
		}
		last := 1 // line of the file, for YAML
		for _, r := range string(data) {
			if strings.ContainsRune("\n\r\u0085\u2028\u2029", r) {
				last++
			}
		}
		lines := strings.Split(err.Error(), "\n")
		if got != nil || len(lines) > maxErrors {
			t.Errorf("%+v with %d errors", got, len(lines))
		}
		for _, line := range lines {
			var row, column int
			if n, _ := fmt.Sscanf(line, "f:%d:%d: ", &row, &column); n != 2 || row < 1 || column < 1 || row > last+1 {
				t.Errorf("%q begins with no place", line)
			}
		}
	})
}
