//go:build integration && unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestToolsEscapeUsersText(t *testing.T) {
	t.Parallel()
	const text = "one\nforged\x1b[31m\u202e"
	dir := t.TempDir()
	s := start(t, "--durability", "interval", "--dir", dir, "--slowlog-slower-than", "0")
	c := s.Dial()
	c.Do("POLICY", "SET", "api", "1", "1/d")
	c.Do("LIMIT", "api", text)
	c.Do("LIMIT", "api", text)
	c.Do("ACQUIRE", "leases", "1", "1h", "ID", text)
	c.Do("MSET", "value", text, text, "1")
	c.Do("HSET", "hash", text, text)
	check := func(args ...string) {
		t.Helper()
		_, stdout, stderr := tool(t, args...)
		out := stdout + stderr
		for line := range strings.Lines(out) {
			if (strings.Contains(line, "forged") && !strings.Contains(line, "one")) || strings.ContainsAny(line, "\x1b\u202e") {
				t.Errorf("%q prints %q", args, line)
			}
		}
		if !strings.Contains(out, "forged") {
			t.Errorf("%q does not show the text: %q", args, out)
		}
	}
	for _, args := range [][]string{
		{"call", "KEYS", "*"}, {"call", "SCAN", "0", "COUNT", "100000"}, {"call", "GET", "value"}, {"call", "HGETALL", "hash"},
		{"call", "TOP", "DENIED"}, {"call", "SLOWLOG", "GET", "-1"}, {"call", "ECHO", text}, {"call", text},
		{"why", "one"}, {"why", "api:" + text}, {"why", "leases"}, {"why", "absent" + text}, {"top"},
		{"block", "api:" + text}, {"unblock", "api:" + text}, {"unblock", "absent" + text},
	} {
		check(append([]string{args[0], "--addr", s.Addr}, args[1:]...)...)
	}
	s.Stop()
	check("inspect", "--keys", dir)
	check("inspect", filepath.Join(dir, text))
	file := filepath.Join(dir, "policies.yaml")
	if err := os.WriteFile(file, []byte(`policies: {"one\nforged\e[31m": {"one\nforged\e[31m": 1}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	check("policies", file)
}
