//go:build integration && unix

package e2e

import (
	"strings"
	"testing"
)

func TestOperatorCommandsReachAnotherDatabase(t *testing.T) {
	t.Parallel()
	n := newNight(t, "2030-01-02 03:00:00")
	spend := func(db string) {
		n.Do("SELECT", db)
		for range 3 {
			n.Do("THROTTLE", "alice", "1", "1/d")
		}
	}
	has := func(text, part string) {
		t.Helper()
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in\n%s", part, text)
		}
	}
	spend("3")
	has(n.says(2, "stint: no key contains alice", "why", "alice"), "only database 0 was searched, and others have keys too: choose one with --db")
	has(n.says(1, "alice", "why", "alice", "--db", "3"), "--db 3 alice") // the command that it suggests
	has(n.says(0, "", "top", "--db", "3"), "alice")
	if text := n.says(0, "", "top"); strings.Contains(text, "alice") {
		t.Errorf("database 0 shows a key of database 3:\n%s", text)
	}
	if code, out, problem := tool(t, "call", "--addr", "redis://"+n.Addr+"/3", "DBSIZE"); code != 0 || !strings.Contains(out, "1") {
		t.Errorf("with the database in a URL: exit code %d: %s%s", code, out, problem)
	}
	spend("0")
	n.says(0, "", "unblock", "alice", "--reset", "--db", "3")
	for db, allowed := range map[string]int64{"0": 0, "3": 1} {
		n.Do("SELECT", db)
		expect(t, n.Do("THROTTLE", "alice", "1", "1/d").([]any)[0], allowed)
	}
	n.says(2, "stint: ", "why", "alice", "--db", "99")
}
