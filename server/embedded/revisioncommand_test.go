package embedded

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestRevisionRightsAndAudit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		users := []struct {
			name, rules    string
			changes, reads bool
		}{
			{"limiter", "~* +@limiter +@read +@write", false, false},
			{"noadmin", "~* +@all -@admin", false, false},
			{"harmless", "~* +@all -@dangerous", false, false},
			{"setter", "~* +policy", false, false},
			{"viewer", "~* +@all -@write", false, true},
			{"tenant", "~api:* +@all", false, false},
			{"reader", "%R~* +@all", false, true},
			{"files", "~* +revision", true, true},
			{"root", "~* +@all", true, true},
		}
		text := ""
		for _, u := range users {
			text += "user " + u.name + " on >password " + u.rules + "\n"
		}
		path := filepath.Join(t.TempDir(), "users.acl")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var log logBuffer
		s, ctx := start(t, Config{ACLFile: path, Logger: log.logger()}), t.Context()
		var c *redis.Client
		for i, u := range users {
			c = redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Dialer: s.Dial, Username: u.name, Password: "password", MaxRetries: -1})
			defer c.Close()
			if u.name == "root" {
				do(t, c, "CONFIG", "SET", "slowlog-log-slower-than", "0")
			}
			for want, commands := range map[*bool][][]any{
				&u.changes: {{"REVISION", "APPLY", "FILE", "policies", "p", "# hush\n" + policiesWith(10+i)}, {"REVISION", "ROLLBACK", "DRYRUN"}},
				&u.reads:   {{"REVISION", "LIST"}, {"REVISION", "GET"}, {"REVISION", "DIFF"}},
			} {
				for _, words := range commands {
					if err := c.Do(ctx, words...).Err(); strings.HasPrefix(fmt.Sprint(err), "NOPERM") == *want {
						t.Errorf("%s: %q: %v", u.rules, words, err)
					}
				}
			}
		}
		do(t, c, "REVISION", "ROLLBACK", "1", "AUTHOR", "files of a, b", "IF", "2")
		all, err := s.Revisions(ctx)
		if err != nil || len(all) != 3 || all[0].Author != "user files" || all[2].Author != "user root (files of a, b)" {
			t.Fatalf("%+v, %v", all, err)
		}

		for want, words := range map[string][]any{
			"CONFLICT ":                     {"REVISION", "ROLLBACK", "IF", "0"},
			"UNCONFIRMED ":                  {"REVISION", "APPLY", "REMOVE", "policies"},
			"INVALID unknown option":        {"REVISION", "APPLY", "policies", "# hush\n"},
			"INVALID there is no revision ": {"REVISION", "GET", "0"},
			"ERR This Redis command is not": {"EVAL", "return redis.call('REVISION', 'ROLLBACK')", "0"},
		} {
			if err := c.Do(ctx, words...).Err(); !strings.HasPrefix(fmt.Sprint(err), want) {
				t.Errorf("%q: %v, want %s", words, err, want)
			}
		}
		var queued *redis.Cmd
		_, err = c.TxPipelined(ctx, func(p redis.Pipeliner) error { queued = p.Do(ctx, "REVISION", "ROLLBACK"); return nil })
		if err == nil || !strings.Contains(fmt.Sprint(queued.Err()), "inside MULTI is not allowed") {
			t.Errorf("in MULTI: %v, %v", err, queued.Err())
		}
		if now, err := s.Revision(ctx, 0); err != nil || now.Number != 3 {
			t.Errorf("%+v, %v", now, err)
		}

		var audited []string
		for line := range strings.Lines(log.String()) {
			if _, action, ok := strings.Cut(line, ` via=resp action="REVISION `); ok && strings.Contains(line, "msg=audit user=") && strings.Contains(line, " client=") {
				audited = append(audited, action)
			}
		}
		want := "APPLY FILE policies\" result=ok revision=1\nAPPLY FILE policies\" result=ok revision=2\nROLLBACK 1\" result=ok revision=3\n"
		if len(audited) != 6 || strings.Join(audited[:3], "") != want {
			t.Errorf("the audit log has %q", audited)
		}
		if slow := do(t, c, "SLOWLOG", "GET", "-1"); !strings.Contains(slow, "REVISION APPLY (redacted)") || strings.Contains(slow+log.String(), "hush") {
			t.Errorf("SLOWLOG: %s\nlog: %s", slow, &log)
		}
	})
}

func TestASidecarHasNoRevisionsToChange(t *testing.T) {
	s := start(t, Config{Upstream: Upstream{Addrs: []string{"unix:" + testnet.SocketPath(t)}}})
	if _, err := s.Apply(t.Context(), policiesChange(policiesWith(1))); !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
}
