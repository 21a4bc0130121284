//go:build integration && unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// toolStep is a command line without --addr, its exit code, and texts that its output has and lacks.
type toolStep struct {
	args       string
	code       int
	has, lacks string
}

func runToolSteps(t *testing.T, addr string, steps []toolStep) {
	t.Helper()
	for _, x := range steps {
		words := strings.Fields(x.args)
		code, stdout, stderr := tool(t, append([]string{words[0], "--addr", addr}, words[1:]...)...)
		out := strings.Join(strings.Fields(stdout+stderr), " ")
		if code != x.code || !strings.Contains(out, x.has) || (x.lacks != "" && strings.Contains(out, x.lacks)) {
			t.Errorf("%s: exit code %d, want %d, %q and no %q:\n%s%s", x.args, code, x.code, x.has, x.lacks, stdout, stderr)
		}
	}
}

func TestWhyAndTopKnowShadowMode(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(rules, []byte("rules: [{name: trial, limit: sliding-log 1 1h, shadow: true}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := start(t, "--rules", rules, "--http-addr", "127.0.0.1:0")
	runToolSteps(t, s.Addr, []toolStep{
		{"call POLICY SET api 1 1/h", 0, "OK", ""},
		{"call LIMIT api acme SHADOW", 0, "ok", ""},
		{"call LIMIT api acme SHADOW", 0, "shadow", ""},
		{"call LIMIT @trial header:K=acme 2", 0, "shadow", ""},
		{"top", 0, "Nobody was denied in the last minutes. Over the limit but allowed in shadow mode:", "Denied most"},
		{"top --json", 0, `"shadow": true`, ""},
		{"why api:acme", 1, "passed in shadow mode. Requests that are not in shadow mode are denied.", "Denials since"},
		{"why cme", 1, "denied now: 1.", ""},
		{"why cme", 1, "; its last request above the limit passed in shadow mode", ""},
		{"call LIMIT api acme", 3, "quota", ""},
		{"call LIMIT api acme SHADOW", 0, "shadow", ""},
		{"why api:acme", 1, "api:acme is denied", "No denial"},
		{"top", 0, "Denied most: api:acme", ""},
	})
}

func TestWhyKnowsOtherDatabases(t *testing.T) {
	t.Parallel()
	runToolSteps(t, start(t).Addr, []toolStep{
		{"call POLICY SET api 5 1/h", 0, "OK", ""},
		{"call --db 3 LIMIT api acme 5", 0, "ok", ""},
		{"why api:acme", 0, "Database 3 counts this key separately, and has usage for it: All 5 are used.", "Nothing is used"},
		{"why api:acme --db 1 --json", 0, `"other_databases": [ 3 ]`, "Nothing is used"},
		{"unblock api:acme", 1, "use --db 3", "Nothing is used"},
		{"why api:acme --db 3", 1, "is denied", "Database"},
		{"why api:other", 0, "Nothing is used", "Database"},
		{"top", 0, "only database 0 was searched", ""},
	})
}
