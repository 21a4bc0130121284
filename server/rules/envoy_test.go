package rules

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func parseEnvoy(text string) (*Envoy, error) {
	f := envoyParser{rules: Envoy{domains: map[string]*descriptorList{}}}
	f.parse("f", []byte(text))
	f.lint()
	return &f.rules, f.err()
}

func TestEnvoyErrors(t *testing.T) {
	const (
		shop  = "domain: shop\ndescriptors:\n"
		limit = "rate_limit: {unit: minute, requests_per_unit: 1}"
	)
	for _, c := range []struct{ text, want string }{
		{"", "f:1:1: the file is empty: want a domain and descriptors"},
		{"domain: shop\ndescriptors: {a", "f:2:1: not YAML: did not find expected ',' or '}'"},
		{"[]", "f:1:1: want a domain and descriptors"},
		{"descriptors: []", "f:1:1: the file has no domain: write the one that Envoy sends, like \"domain: shop\""},
		{"domain: ''", "f:1:1: the file has no domain: write the one that Envoy sends, like \"domain: shop\""},
		{"domain: shop\ndescriptor: []", "f:2:1: unknown key 'descriptor': want domain or descriptors"},
		{"domain: shop\ndescriptors: {}", "f:2:14: want a list of descriptors, like \"- key: remote_address\""},
		{shop + "- user", "f:3:3: want a descriptor, like \"key: remote_address\""},
		{shop + "- value: a", "f:3:3: the descriptor has no key"},
		{shop + "- key: a\n  kind: b", "f:4:3: unknown key 'kind': want " + wantDescriptor},
		{shop + "- key: a\n- key: a\n  value: b\n- key: a", "f:6:3: there is a descriptor with the same key and value on line 3"},
		{shop + "- key: a\n  shadow_mode: maybe", "f:4:16: invalid shadow_mode 'maybe': want true or false"},
		{shop + "- key: a\n  value: b\n  share_threshold: true", "f:3:3: share_threshold needs a value with a *, like \"value: /files/*\", or a value whose limits all name a tier"},

		{shop + "- key: a\n  rate_limit: 5", "f:4:15: want unit and requests_per_unit, or \"unlimited: true\""},
		{shop + "- key: a\n  rate_limit: {requests_per_unit: 1}", "f:4:15: rate_limit has no unit: want second, minute, hour, day, week, month or year"},
		{shop + "- key: a\n  rate_limit: {unit: minutes, requests_per_unit: -1}", "f:4:22: invalid unit 'minutes': want second, minute, hour, day, week, month or year\n" +
			"f:4:50: invalid requests_per_unit '-1': want a whole number from 0 to 4294967295"},
		{shop + "- key: a\n  rate_limit: {unit: day, unlimited: true}", "f:4:15: the limit has both unit and unlimited: remove one of them"},
		{shop + "- key: a\n  rate_limit: {per: day}", "f:4:16: unknown key 'per': want unit, requests_per_unit, unlimited, name or replaces"},
		{shop + "- key: a\n  rate_limit: {unlimited: true, replaces: b}", "f:4:43: want a list of limits, like \"- name: search\""},
		{shop + "- key: a\n  rate_limit: {unlimited: true, replaces: [{name: ''}]}", "f:4:44: the limit has no name"},
		{shop + "- key: a\n  rate_limit: {unlimited: true, name: b, replaces: [{name: b}]}", "f:3:3: the descriptor replaces itself: give its limit a name other than 'b'"},

		{shop + "- key: a\n  policy: api\n  " + limit, "f:4:3: the descriptor has both policy and rate_limit: remove one of them"},
		{shop + "- key: a\n  policy: a b", "f:4:11: invalid policy name 'a b': want 1 to 64 characters of A-Z a-z 0-9 _ . -"},
		{shop + "- key: a\n  force: true\n  " + limit, "f:4:3: force is valid only in a descriptor that has a policy"},
	} {
		if _, err := parseEnvoy(c.text); err == nil || err.Error() != c.want {
			t.Errorf("%s\n got %v\nwant %s", c.text, err, c.want)
		}
	}
}

func TestEnvoyFolder(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := loadEnvoy(dir, nil); err == nil || !strings.Contains(err.Error(), "no files whose names end in .yaml") {
		t.Errorf("an empty folder: %v", err)
	}
	write("a.yaml", "domain: a\n")
	write("b.yml", "---\ndomain: b\ndescriptors:\n- key: user\n  policy: api\n")
	write("README.md", "no rules")
	write(".c.yaml", "hidden")
	e, _, err := loadEnvoy(dir, nil)
	if err != nil || !e.Has([]byte("a")) || e.Has([]byte("c")) {
		t.Fatalf("%+v, %v", e, err)
	}
	if l := e.Find([]byte("b"), []EnvoyEntry{{[]byte("user"), []byte("ann")}}); l == nil || string(l.Policy) != "api" {
		t.Errorf("the limit of a user: %+v", l)
	}
	write("d.yaml", "domain: b\ndescriptors:\n- key: user\n")
	if _, _, err := loadEnvoy(dir, nil); err == nil || err.Error() != filepath.Join(dir, "d.yaml")+":3:3: there is a descriptor with the same key and value on line 4 of "+filepath.Join(dir, "b.yml") {
		t.Errorf("a descriptor in two files: %v", err)
	}
	if _, _, err := loadEnvoy(filepath.Join(dir, "none"), nil); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("no file: %v", err)
	}
}

func FuzzEnvoy(f *testing.F) {
	f.Add("domain: shop\ndescriptors:\n- key: a\n  value: b*\n  share_threshold: true\n  rate_limit: {unit: day, requests_per_unit: 0, replaces: [{name: c}]}\n", "b")
	f.Add("domain: d\ndescriptors:\n- {key: a, value: '*x*y*', descriptors: [{key: a, policy: p, force: true}]}", "xy")
	f.Add("domain: d\ndescriptors: [{key: a, policy: p@pro, replaces: [{name: q}]}]", "")
	f.Add("domain: d\nmetadata: &m {a: &l {unit: day}}\ndescriptors: &d\n- &a {key: a*, rate_limit: *l}\n- {<<: [*a], key: !!str b, rate_limit: {name: ~}}\n---\n", "")
	f.Fuzz(func(t *testing.T, text, value string) {
		e, err := parseEnvoy(text)
		if err != nil {
			for line := range strings.Lines(err.Error()) {
				if !strings.HasPrefix(line, "f:") {
					t.Errorf("%q: an error without a place: %v", text, err)
				}
			}
			return
		}
		for domain := range e.domains {
			for n := range 4 {
				entries := make([]EnvoyEntry, n)
				for i := range entries {
					entries[i] = EnvoyEntry{[]byte("a"), []byte(value)}
				}
				if l := e.Find([]byte(domain), entries); l != nil && l.Unlimited == (l.Policy != nil) {
					t.Errorf("%q: %+v", text, l)
				}
			}
		}
	})
}
