package acl

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestDenialsWarnOnceAMinuteForEachReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := Log{log: slog.New(slog.NewTextHandler(&out, nil))}
		for i, step := range []struct {
			after  time.Duration
			denial Denial
			want   string // the end of the warning; empty: none
		}{
			{0, Denial{NoKey, "a", "app"}, "reason=key client=c count=1 user=app"},
			{0, Denial{NoKey, "b", "app"}, ""},
			{0, Denial{NoCommand, "client|setinfo", "app"}, ""},
			{0, Denial{NoCommand, "get", "app"}, "reason=command client=c count=1 user=app command=get"},
			{0, Denial{NoLogin, "AUTH", "unknown"}, "reason=auth client=c count=1"},
			{time.Minute - 1, Denial{NoKey, "a", "app"}, ""},
			{1, Denial{NoKey, "a", "app"}, "reason=key client=c count=4 user=app"},
		} {
			time.Sleep(step.after)
			out.Reset()
			l.recordAndWarn(&step.denial, TopLevel, Client{Addr: "c"}, step.denial.User == "app")
			_, got, _ := strings.Cut(strings.TrimSpace(out.String()), `details" `)
			if got != step.want {
				t.Errorf("step %d logs %q, want %q", i, out.String(), step.want)
			}
		}
	})
}

func TestEqualDenialsWithinAMinuteShareAnEntry(t *testing.T) {
	var l Log
	var now time.Time
	for i, step := range []struct {
		after   time.Duration
		key     string
		context Context
		want    []int64 // the count of each entry, the latest first
	}{
		{0, "a", TopLevel, []int64{1}},
		{0, "a", TopLevel, []int64{2}},
		{0, "b", TopLevel, []int64{1, 2}},
		{0, "a", InScript, []int64{1, 1, 2}},
		{time.Minute - 1, "a", TopLevel, []int64{3, 1, 1}},
		{time.Minute, "a", TopLevel, []int64{1, 3, 1, 1}},
	} {
		now = now.Add(step.after)
		l.record(logEntry{Denial: Denial{NoKey, step.key, "app"}, context: step.context, last: now})
		var got []int64
		for _, e := range l.entries {
			got = append(got, e.count)
		}
		if !slices.Equal(got, step.want) {
			t.Fatalf("step %d leaves the counts %v, want %v", i, got, step.want)
		}
	}
}
