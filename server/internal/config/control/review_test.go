package control

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

func plans(options ...string) string {
	text := "policies:\n"
	for i, o := range options {
		text += fmt.Sprintf("  plan%d:\n    calendar-window: {limit: 9, period: month}\n    %s\n", i, o)
	}
	return text
}

func TestFilesGetTheWarningsOfAnApply(t *testing.T) {
	const limited = "rules:\n- {name: a, limit: 5 5/m, match: {header: {X-Key: secret}}}\n- {name: b, limit: 5 5/m}\n"
	for name, c := range map[string]struct{ before, after, want string }{
		"history dropped":   {plans("history: 12"), plans("jitter: 1"), "plan0 is changed. Usage is no longer recorded"},
		"history shortened": {plans("history: 12"), plans("history: 2"), "before the last 2 months is dropped"},
		"last line deleted": {plans("history: 12"), strings.TrimSuffix(plans(""), "    \n"), "plan0 is changed. Usage is no longer recorded"},
		"quota lowered":     {plans(""), plans("scale: 50"), "denied until its month ends"},
		"shadow mode":       {plans(""), plans("shadow: true"), "denies nothing"},
		"rule dropped":      {limited, "rules:\n- {name: b, limit: 5 5/m}\n", "rules: a is removed"},
		"harmless":          {plans("history: 12"), plans("history: 13"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, log := newSingle(t), new(strings.Builder)
			s.o.Log = slog.New(slog.NewTextHandler(log, nil))
			s.withFiles(c.before)
			q := files(c.after)
			q.DryRun = true
			planned, err := s.Change(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			want := planned.Warnings
			for _, change := range planned.Changes {
				if change.Confirm {
					want = append(want, change.Consequence)
				}
			}
			s.withFiles(c.after)
			s.activateRevision()
			stored := s.State().Current.Warnings
			all := strings.Join(stored, "\n")
			lacks := func(text string) bool { return !strings.Contains(all, text) || !strings.Contains(log.String(), text) }
			if len(stored) != len(want) || slices.ContainsFunc(want, lacks) || lacks(c.want) || strings.Contains(all+log.String(), "secret") {
				t.Errorf("stored %q, want %q and %q; the log:\n%s", stored, want, c.want, log)
			}
			current := s.State().Current
			current.Warnings = nil
			if current.Token() != s.State().Current.Token() {
				t.Error("an earlier release computes another token")
			}
		})
	}
}

func TestAHistoryIsTheFirstOfManyWarnings(t *testing.T) {
	s := newSingle(t)
	s.withFiles(plans(append(make([]string, 99), "history: 3")...))
	s.withFiles(plans(append(slices.Repeat([]string{"shadow: true"}, 99), "")...))
	got := s.State().Current.Warnings
	if len(got) != maxNamed+1 || !strings.Contains(got[0], "plan99 is changed") || !strings.HasPrefix(got[maxNamed], "and 80 more") {
		t.Errorf("%q", got)
	}
}

func TestADroppedHistoryOutlastsItsRevision(t *testing.T) {
	s := newSingle(t)
	want := func(n int) {
		t.Helper()
		if got := s.State().Unbilled; len(got) != n {
			t.Fatalf("after revision %d: %+v, want %d", s.State().Current.Number, got, n)
		}
	}
	s.withFiles(plans("history: 3"))
	s.withFiles(plans(""))
	s.withFiles(plans("jitter: 1"))
	want(1)
	s.makes(Change{Rollback: true, Confirmed: true}, 4, "plan0") // not far enough
	want(1)
	s.makes(Change{Rollback: true, To: 1, Confirmed: true}, 5, "plan0")
	want(0)
	s.withFiles(plans("history: 2"))
	want(1)
	s.makes(files(plans("history: 2")), 7, "plan0")
	want(0)
}
