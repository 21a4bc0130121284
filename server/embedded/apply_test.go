package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
)

func policiesChange(text string) Change {
	return Change{Files: []File{{Kind: Policies, Text: []byte(text)}}}
}

func TestApplyAndRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBuffer
		s, ctx := start(t, Config{Logger: log.logger()}), t.Context()
		r := redisOf(t, s)
		dir := t.TempDir()
		const shop = "domain: shop\ndescriptors:\n  - key: user\n    rate_limit: {unit: minute, requests_per_unit: 5}\n"
		if err := os.WriteFile(filepath.Join(dir, "shop.yaml"), []byte(shop), 0o600); err != nil {
			t.Fatal(err)
		}
		first := policiesChange(policiesWith(10))
		first.Files, first.Author, first.IfRevision = append(first.Files, File{Kind: EnvoyRules, Path: dir}), "deploy", new(uint64)
		if got, err := s.Apply(ctx, first); err != nil || got.Revision != 1 || !reflect.DeepEqual(got.Changed, []Kind{Policies, EnvoyRules}) {
			t.Fatalf("%+v, %v", got, err)
		}
		do(t, r, "LIMIT", "api", "k")

		for want, c := range map[error]Change{
			ErrConflict:    first,
			ErrUnconfirmed: {Remove: []Kind{Policies}},
			ErrInvalid:     {Files: []File{{Kind: Rules, Path: filepath.Join(dir, "missing")}}},
		} {
			if _, err := s.Apply(ctx, c); !errors.Is(err, want) || errors.Is(err, ErrIndeterminate) {
				t.Errorf("%+v: %v, want %v", c, err, want)
			}
		}
		drop := Change{Remove: []Kind{Policies}, DryRun: true}
		shown, err := s.Apply(ctx, drop)
		if err != nil || shown.Revision != 0 || len(shown.Differences) != 1 || !shown.Differences[0].Confirm {
			t.Fatalf("%+v, %v", shown, err)
		}
		drop.DryRun, drop.Confirmed, drop.IfRevision = false, true, &shown.Base
		if got, err := s.Apply(ctx, drop); err != nil || got.Revision != 2 || r.Do(ctx, "LIMIT", "api", "k").Err() == nil {
			t.Fatalf("%+v, %v", got, err)
		}
		if diff, err := s.Diff(ctx, 0, 0); err != nil || !reflect.DeepEqual(diff, shown.Differences) {
			t.Errorf("the last change is %+v, %v", diff, err)
		}
		if got, err := s.Apply(ctx, Change{Rollback: true}); err != nil || got.Revision != 3 || got.Restores != 1 {
			t.Fatalf("%+v, %v", got, err)
		}
		do(t, r, "LIMIT", "api", "k")

		all, err := s.Revisions(ctx)
		if err != nil || len(all) != 3 || all[0].Author != "application (deploy)" || all[2].Source != "rollback" {
			t.Errorf("%+v, %v", all, err)
		}
		want := []File{{Policies, "policies", []byte(policiesWith(10))}, {EnvoyRules, filepath.Join(dir, "shop.yaml"), []byte(shop)}}
		if now, err := s.Revision(ctx, 0); err != nil || now.Number != 3 || !reflect.DeepEqual(now.Files, want) {
			t.Errorf("%+v, %v", now, err)
		}
		if _, err := s.Revision(ctx, 4); !errors.Is(err, ErrInvalid) {
			t.Errorf("an unknown revision: %v", err)
		}
		for _, line := range []string{
			`via=Apply action="REVISION APPLY FILE policies FILE envoy-rules" result=ok revision=1`,
			`via=Apply action="REVISION APPLY REMOVE policies" result=UNCONFIRMED`,
			`via=Apply action="REVISION ROLLBACK 1" result=ok revision=3`,
		} {
			if !strings.Contains(log.String(), line+"\n") {
				t.Errorf("the log lacks %s:\n%s", line, &log)
			}
		}
		if n := strings.Count(log.String(), "msg=audit"); n != 6 {
			t.Errorf("%d audit lines, want one for each call but the dry run", n)
		}

		s.Shutdown(ctx)
		if _, err := s.Apply(ctx, first); !errors.Is(err, ErrClosed) {
			t.Errorf("after Shutdown: %v", err)
		}
	})
}
