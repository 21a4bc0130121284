package rules

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tree writes files, given as names and contents in turn, and returns their directory.
func tree(t *testing.T, dir string, files ...string) string {
	t.Helper()
	for i := 0; i < len(files); i += 2 {
		path := filepath.Join(dir, files[i])
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(files[i+1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// limitOf describes the limit for key=x in domain d.
func limitOf(e *Envoy, key string) string {
	switch l := e.Find([]byte("d"), []EnvoyEntry{{[]byte(key), []byte("x")}}); {
	case l == nil:
		return "none"
	case l.Unlimited:
		return "unlimited"
	case l.Blocked:
		return "blocked"
	case l.Shadow:
		return "shadow"
	default:
		return strings.TrimPrefix(string(l.Policy), "fixed-window:")
	}
}

const (
	domainD  = "domain: d\ndescriptors:\n"
	twoADay  = "rate_limit: {unit: day, requests_per_unit: 2}"
	limitedA = domainD + "- {key: a, " + twoADay + "}\n"
	limitedB = domainD + "- &b {key: b, " + twoADay + "}\n"
)

func TestUpstreamFilesLoad(t *testing.T) {
	const d, two = domainD, twoADay
	for _, c := range []struct{ text, limit, warning string }{
		{"name: n\n" + limitedA, "2:1d", ""},
		{"\xef\xbb\xbf" + limitedA, "2:1d", ""},
		{"\xff\xfe" + strings.Join(strings.Split(limitedA, ""), "\x00") + "\x00", "2:1d", ""},
		{"{\n\tdomain: d,\n\tdescriptors: [{key: !!str a, " + two + "}]}", "2:1d", ""},
		{limitedB + "---\n" + limitedA + "---\n", "2:1d", ""},
		{"metadata: {x: &l {unit: DAY, requests_per_unit: 1_000}}\n" + d + "- {key: a, rate_limit: *l}", "1000:1d", ""},
		{limitedB + "- {<<: *b, key: a, rate_limit: {requests_per_unit: 0x10}}", "16:1d", ""},
		{d + "- &a {key: a, " + two + "}\n- {<<: *a, key: b, rate_limit: {unit: hour}}", "2:1d", ""},
		{limitedB + "- {<<: [{key: a}, *b]}", "2:1d", ""},
		{d + "- {key: a, value: ~, shadow_mode: , descriptors: null, rate_limit: {unit: day, requests_per_unit: 2, name: , replaces: , unlimited: }}", "2:1d", ""},
		{d + "- {key: a, shadow_mode: y, " + two + "}", "shadow", ""},
		{d + "- {key: a, rate_limit: {unit: UNKNOWN, requests_per_unit: 0, unlimited: true}}", "unlimited", ""},
		{d + "- {key: a_x, " + two + "}", "2:1d", ""},
		{d + "- {key: '*', share_threshold: true, " + two + "}", "2:1d", ""},
		{limitedA + "- {key: a, value: x}", "none", ""},
		{d + "- {key: generic_key, value: '/u/{id}', " + two + "}\n- {key: a, value: 10.0.*, " + two + "}", "none", ""},

		{d + "- {key: a, value: cafe\u0301, policy: p}", "none", `3: the value contains the invisible or lookalike character U+0301`},
		{"domain: d", "none", "1: the file has no descriptors"},
		{d + "- {key: a, rate_limit: null}", "none", "3: the descriptor limits nothing"},
		{d + "- {key: a, rate_limit: {unit: day}}", "blocked", "3: without requests_per_unit"},
		{d + "- {key: a, rate_limit: {unit: day, requests_per_unit: 010}}", "10:1d", "3: 010 is 10 here"},
		{d + "- {key: a, rate_limit: {unlimited: true, requests_per_unit: 2}}", "unlimited", "3: requests_per_unit is ignored"},
		{d + "- key: b\n  key: a\n  " + two, "2:1d", "4: 'key' overrides the same key on line 3"},
		{d + "- {key: b, <<: {key: a}, " + two + "}", "2:1d", "3: << overrides 'key'"},
		{d + "- {key: a, rate_limit: &l {unit: day, requests_per_unit: 2, shadow_mode: true}}\n- {key: b, rate_limit: *l}", "2:1d", "3: shadow_mode is ignored here"},
		{d + "- {key: a, replaces: [{name: n}], " + two + "}", "2:1d", "3: replaces is ignored here"},
		{d + "- {key: a, policy: p, replaces: [{name: n}]}", "p", "3: \"replaces\" refers to 'n'"},
		{d + "- {key: a, shadow_mode: true, descriptors: [{key: b, " + two + "}]}", "none", "3: shadow_mode and quota_mode do not apply"},
		{d + "- {key: a, value: x*, policy: p}\n- {key: a, value: xy*, policy: q}", "p", "4: the descriptor never matches"},
		{limitedA + "- {key: a, value: '*', policy: p}", "p", "3: the descriptor never matches"},
		{d + "- {key: a, value: '/u/{id}', policy: p}", "none", "3: '/u/{id}' is compared literally"},
		{d + "- {key: a, value: /u/.*, policy: p}", "none", "3: '/u/.*' is compared literally"},
		{d + "- {key: a, value: GET|PUT, policy: p}", "none", "3: 'GET|PUT' is compared literally"},
		{d + "- {key: remote_address, value: 10.0.0.0/8, policy: p}", "none", "3: remote_address is never a network"},
		{d + "- {key: masked_remote_address, value: 10.0.0.1, policy: p}", "none", "3: masked_remote_address always has"},
		{d + "- {key: masked_remote_address, value: 10.0.0.1/8, policy: p}", "none", "3: Envoy never sends '10.0.0.1/8': write 10.0.0.0/8"},
	} {
		e, f, err := loadEnvoy(tree(t, t.TempDir(), "f.yaml", c.text), nil)
		if err != nil {
			t.Errorf("%s\n%v", c.text, err)
			continue
		}
		w := f.warnings
		if got := limitOf(e, "a"); got != c.limit || len(w) != min(len(c.warning), 1) ||
			(len(w) > 0 && !strings.HasPrefix(fmt.Sprintf("%d: %s", w[0].Line, w[0].Text), c.warning)) {
			t.Errorf("%s\n got %s, %v\nwant %s, %s", c.text, got, w, c.limit, c.warning)
		}
	}
}

func TestAliasesAreBounded(t *testing.T) {
	nested, merged := domainD+"- {key: k, descriptors: &a0 []}\n", domainD+"- &a0 {key: k}\n"
	for i := range 70 {
		nested += fmt.Sprintf("- {key: k%d, descriptors: &a%d [{key: a, descriptors: *a%[1]d}, {key: b, descriptors: *a%[1]d}]}\n", i, i+1)
		merged += fmt.Sprintf("- &a%d {<<: [*a%d, *a%[2]d]}\n", i+1, i)
	}
	for text, want := range map[string]string{
		nested: "aliases expand to more than",
		merged: "aliases expand to more than",
		domainD + "- &a {key: a, descriptors: [*a]}":                       "inside its own anchor",
		"metadata: &l [&a {key: a, descriptors: *l}]\n" + domainD + "- *a": "inside its own anchor",
		domainD + "- {key: a, <<: b}":                                      "<< needs a mapping",
	} {
		if _, err := parseEnvoy(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: %v, want %s", text, err, want)
		}
	}
}

func TestDomainInSeveralFiles(t *testing.T) {
	for _, c := range []struct {
		a, b, limit string
		warnings    int
	}{
		{"a.yaml", "b.yml", "2:1d", 0},
		{"team/a.yaml", "b", "2:1d", 0},
		{"a.yaml", "b.yaml.bak", "none", 1},
		{"a.yaml", "old/b.yaml", "none", 1},
		{"a.yaml", "..data/b.yaml", "none", 0},
	} {
		e, f, err := loadEnvoy(tree(t, t.TempDir(), c.a, limitedA, c.b, limitedB, "README", "text"), nil)
		if err != nil || limitOf(e, "a") != "2:1d" || limitOf(e, "b") != c.limit || len(f.warnings) != c.warnings {
			t.Errorf("%+v: %v, %+v", c, err, f)
		}
	}
}

func TestManyRulesHaveBoundedCountersAndLog(t *testing.T) {
	var text, log bytes.Buffer
	for i := range maxSeries + 2 {
		fmt.Fprintf(&text, "- {key: %s%d, rate_limit: {unit: day}}\n", strings.Repeat("€", 90), i)
	}
	l, err := OpenEnvoy(tree(t, t.TempDir(), "f.yaml", domainD+text.String()), slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range l.Origins() {
		o.Count()
		o.CountDecision(ResultDenied)
	}
	described := (&Catalog{Envoy: l}).Describe()
	last := described[len(described)-1]
	if len(described) != maxSeries+1 || last.Name != "(other)" || last.Decisions[ResultDenied].Load() != 2 {
		t.Errorf("%d rules are described, and the last is %s", len(described), last.Name)
	}
	series := map[int64]int{}
	l.Matches(func(_, match string, n int64) {
		series[n]++
		if len(match) > maxLabel || strings.ToValidUTF8(match, "") != match {
			t.Fatalf("label %q", match)
		}
	})
	if lines := strings.Count(log.String(), "\n"); !maps.Equal(series, map[int64]int{1: maxSeries, 2: 1}) || lines != maxLogged+1 {
		t.Errorf("series by value: %v; %d lines in the log", series, lines)
	}
}
