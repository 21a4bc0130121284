package rules

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// onLog is a handler that calls a function for each record.
type onLog struct {
	slog.Handler
	call func()
}

func (h onLog) Enabled(context.Context, slog.Level) bool  { return true }
func (h onLog) Handle(context.Context, slog.Record) error { h.call(); return nil }

// The error of an unreadable document is logged during the parse, so a request made from the logger comes within it.
func TestARequestDoesNotWaitForTheParseOfTheNextRules(t *testing.T) {
	ks, _ := engine.New(engine.Options{Shards: 1})
	var l *Live[[]Request]
	var during []Request
	l, _ = OpenRequests("", slog.New(onLog{call: func() { during = l.Rules() }}))
	l.view = revision.NewView(ks)
	for _, text := range []string{"rules: [{name: first, policy: p}]", "rules: [{of-a-later-release: 1}]"} {
		d := &revision.Draft{Documents: map[revision.Kind]*revision.Document{
			revision.Rules: {Kind: revision.Rules, Files: []revision.File{{Name: "f", Text: []byte(text)}}, Digest: text},
		}}
		if err := ks.Begin(0).EditPolicies(func(s *policy.Set) error { return revision.Decode(s.Attachments()).Commit(s, d) }); err != nil {
			t.Fatal(err)
		}
		if now := l.Rules(); len(now) != 1 || now[0].Name != "first" {
			t.Fatalf("after %s: %+v", text, now)
		}
	}
	if len(during) != 1 || l.rulesInUse().loadErr == nil {
		t.Errorf("during the parse: %+v; trouble: %v", during, l.rulesInUse().loadErr)
	}
	if n := testing.AllocsPerRun(10, func() { _, _ = l.Exist(), l.Rules() }); n > 0 {
		t.Errorf("%v allocations for a request", n)
	}
}
