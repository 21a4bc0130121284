package ui

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// useUsers gives the server these users, one a line.
func (x *tester) useUsers(lines string) {
	x.t.Helper()
	path := filepath.Join(x.t.TempDir(), "users.acl")
	if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
		x.t.Fatal(err)
	}
	set, err := x.node.Users.Read(path, false)
	if err != nil {
		x.t.Fatal(err)
	}
	x.node.Users.Use(set)
}

// fail sends a request that must fail, and returns the response.
func (x *tester) fail(r *http.Request) (f failure) {
	x.t.Helper()
	w := x.ask(r)
	if err := json.Unmarshal(w.Body.Bytes(), &f); err != nil || w.Code == http.StatusOK {
		x.t.Fatalf("%d %s", w.Code, w.Body)
	}
	return f
}

func TestABlockHasADurationAndANote(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET q calendar-window 1000 month\nLIMIT q acme 300")
	const block = `{"key": "q:acme", "action": "block", "for": "24", "note": "fraud"`
	if f := x.fail(request("POST", "/api/key", block+`}`)); len(f.Questions) != 1 || f.Outcome != "" || x.log.Len() > 0 {
		t.Errorf("%+v, with the log %s", f, x.log)
	}
	k := decode[keyView](x, request("POST", "/api/key", block+`, "confirmed": true}`))
	if k.Reason != "blocked" || k.Exception.Note != "fraud" || k.Exception.UntilMs-k.TimeMs != 24_000 || k.Used != 300 {
		t.Errorf("used %d: %+v", k.Used, k.Exception)
	}
}

func TestAChangeThatFailsHalfWayIsNotCalledUndone(t *testing.T) {
	x := newTester(t)
	x.do("POLICY SET api fixed-window 1 1d BAN 1 1m 1h\nLIMIT api a\nLIMIT api a")
	x.useUsers("user viewer on >v ~* +@read +time\nuser raiser on >r ~* +@read +time +override|set\n")
	for user, want := range map[string]outcome{"viewer": "", "raiser": outcomePartial} { // neither may end the ban
		r := request("POST", "/api/key", `{"key": "api:a", "action": "raise", "limit": "+5"}`)
		r.SetBasicAuth(user, user[:1])
		if f := x.fail(r); f.Outcome != want || !f.Denied {
			t.Errorf("%s: %+v", user, f)
		}
	}
}

// failingServer replies to every command with this error.
type failingServer string

func (text failingServer) Do(context.Context, ...[]string) ([]resp.Reply, error) {
	return []resp.Reply{{Kind: '-', Text: string(text)}}, nil
}

func TestOnlyAnIndeterminateWriteHasAnUnknownOutcome(t *testing.T) {
	for _, c := range []struct {
		command, reply string
		want           outcome
	}{
		{"OVERRIDE SET", "INDETERMINATE the leader has changed", outcomeUnknown},
		{"GRANT q", "INDETERMINATE the leader has changed", outcomeUnknown},
		{"OVERRIDE GET", "INDETERMINATE the leader has changed", ""},
		{"OVERRIDE SET", "CLUSTERDOWN there is no leader", ""},
	} {
		tracker := &outcomeTracker{Server: failingServer(c.reply)}
		if _, err := tracker.Do(t.Context(), strings.Fields(c.command)); err != nil {
			t.Fatal(err)
		}
		status, f := describeFailure(tracker.annotate(operate.Error(c.reply)))
		contradicts := f.Outcome == "" && strings.Contains(f.Error, "INDETERMINATE")
		if f.Outcome != c.want || contradicts || status != http.StatusServiceUnavailable {
			t.Errorf("%s, %s: %d %+v", c.command, c.reply, status, f)
		}
	}
}
