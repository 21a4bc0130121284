//go:build integration && unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestTheDocumentedUsersCanDoWhatIsSaid runs the CLI as each user of docs/reference/users.md.
func TestTheDocumentedUsersCanDoWhatIsSaid(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../../../docs/reference/users.md")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "users.acl")
	write := func(path, text string) string {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write(path, regexp.MustCompile("(?s)# users.acl[^`]*").FindString(string(doc))+"user team on >team-secret ~api:* +@all\n")
	if code, stdout, stderr := tool(t, "check", path, write(path+"2", "user a on\nuser b +gte\n")); code != 1 ||
		!strings.Contains(stdout, "ok: "+path+" ") || !strings.Contains(stdout+stderr, "error: "+path+"2:2: word 3: +gte") {
		t.Errorf("check: exit code %d\n%s%s", code, stdout, stderr)
	}
	s := start(t, "--aclfile", path)
	for _, x := range []struct {
		user, args string
		code       int
		says       string
	}{
		{"admin", "call POLICY SET api 1 1/d", 0, "OK"},
		{"app", "call LIMIT api alice", 0, "allowed    1"},
		{"app", "call LIMIT other alice", 1, "NOPERM No permissions to access a key"},
		{"app", "call INFO server", 0, "redis_version"}, // as valkey-glide and StackExchange.Redis do when they connect
		{"app", "override api:alice 9 9/s --for 1h", 1, "NOPERM"},
		{"edge", "call REFUND api:alice 1", 1, "NOPERM User edge has no permissions to run the 'refund' command"},
		{"edge", "call LIMIT api alice", 3, "allowed    0"},
		{"viewer", "status", 0, ""},
		{"viewer", "why api:alice", 1, "--user viewer"},
		{"viewer", "block api:alice --for 1h", 1, "NOPERM"},
		{"viewer", "why api:203.0.113.9", 0, ""},
		{"viewer", "call CLIENT KILL USER edge", 1, "NOPERM"},
		{"team", "why alice", 1, "api:alice"},
		{"team", "block api:alice --for 1m", 0, "api:alice"},
		{"admin", "block api:alice --for 1h", 0, ""},
		{"nobody", "call PING", 1, "WRONGPASS"},
	} {
		words := strings.Fields(x.args)
		args := append([]string{words[0], "--addr", s.Addr, "--user", x.user, "--requirepass", x.user + "-secret"}, words[1:]...)
		if code, stdout, stderr := tool(t, args...); code != x.code || !strings.Contains(stdout+stderr, x.says) {
			t.Errorf("%s, %s: exit code %d, want %d\n%s%s", x.user, x.args, code, x.code, stdout, stderr)
		}
	}
	if code, _, stderr := tool(t, "backup", path+".db", "--from", s.Addr, "--user", "admin", "--password-file", write(path+".password", "admin-secret")); code != 0 {
		t.Errorf("backup: %s", stderr)
	}
	s.AwaitLog("OVERRIDE SET api alice BLOCK FOR 1h")
	if strings.Contains(s.Log(), "-secret") {
		t.Errorf("a password is in the log:\n%s", s.Log())
	}
}
