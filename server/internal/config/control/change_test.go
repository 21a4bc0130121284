package control

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// single is a server without a Raft log and without files.
type single struct {
	*testing.T
	*Controller
}

func newSingle(t *testing.T) single {
	ks, _ := engine.New(engine.Options{Shards: 1})
	log, view, catalog := slog.New(slog.DiscardHandler), revision.NewView(ks), new(rules.Catalog)
	catalog.Requests, _ = rules.OpenRequests("", log)
	catalog.Envoy, _ = rules.OpenEnvoy("", log)
	catalog.Follow(view)
	return single{t, New(Options{Keyspace: ks, View: view, Rules: catalog, Users: func() string { return "" }, Now: time.Now, Log: log})}
}

// files makes a change of texts that begin with their kind, or for Envoy with "domain".
func files(texts ...string) Change {
	q := Change{Files: map[revision.Kind][]revision.File{}, Confirmed: true}
	for _, text := range texts {
		first, _, _ := strings.Cut(text, ":")
		k := revision.Kind(strings.Replace(first, "domain", "envoy-rules", 1))
		q.Files[k] = append(q.Files[k], revision.File{Name: string(k) + ".yaml", Text: []byte(text)})
	}
	return q
}

func policies(names ...string) string {
	text := "policies: {"
	for _, name := range names {
		text += name + ": {capacity: 5, rate: 1/h}, "
	}
	return text + "}"
}

func ruleOf(policy string) string { return "rules: [{name: r, policy: " + policy + "}]" }

// makes wants a change to leave that revision in force, and those policies; the ones of POLICY SET have their capacity.
func (s single) makes(q Change, number uint64, want string) *Result {
	s.Helper()
	r, err := s.Change(s.Context(), q)
	if err != nil {
		s.Fatal(err)
	}
	var got []string
	for _, p := range s.o.Keyspace.Begin(0).Policies() {
		got = append(got, p.Name)
		if !p.File {
			got[len(got)-1] += fmt.Sprint("=", p.Limit.A)
		}
	}
	if now := s.State().Current.Number; now != number || strings.Join(got, " ") != want {
		s.Fatalf("revision %d with %q, want %d with %q", now, got, number, want)
	}
	return r
}

func (s single) refuses(q Change, code Code, text string) {
	s.Helper()
	before := s.o.Keyspace.Begin(0).PolicySet()
	if _, err := s.Change(s.Context(), q); !hasCode(err, code) || !strings.Contains(err.Error(), text) {
		s.Errorf("%#v, want %s with %q", err, code, text)
	}
	if s.o.Keyspace.Begin(0).PolicySet() != before {
		s.Errorf("the refusal with %q has changed something", text)
	}
}

func (s single) policySet(name string, capacity int) {
	p, _ := policy.Parse([]byte(name), bytes.Fields(fmt.Appendf(nil, "token-bucket %d 1/h", capacity)))
	if err := s.o.Keyspace.Begin(0).SetPolicy(p); err != nil {
		s.Fatal(err)
	}
}

func TestApplyAndRollback(t *testing.T) {
	s := newSingle(t)
	s.refuses(Change{Rollback: true}, Invalid, "no revision yet")
	s.makes(files(policies("api"), ruleOf("api")), 1, "api")
	s.refuses(Change{Rollback: true}, Invalid, "none to go back to")
	s.makes(files("domain: shop\ndescriptors: []"), 2, "api")
	if r := s.makes(files("rules:\n# a comment\n- {name: 'r', policy: api}"), 2, "api"); len(r.Changed) > 0 || r.Revision != nil {
		t.Errorf("a comment: %+v", r)
	}

	renamed := files(policies("web"), ruleOf("web"))
	renamed.Confirmed = false
	s.refuses(renamed, Unconfirmed, "api")
	renamed.DryRun = true
	r := s.makes(renamed, 2, "api")
	if !r.NeedsConfirmation() || r.Base != 2 {
		t.Errorf("the dry run: %+v", r)
	}
	renamed.DryRun, renamed.Confirmed, renamed.If = false, true, &r.Base
	s.makes(renamed, 3, "web")
	s.refuses(renamed, Conflict, "revision 3")

	s.makes(Change{Rollback: true, Confirmed: true}, 4, "api")
	if rule := s.o.Rules.Requests.Rules()[0]; rule.Policy != "api" || !s.o.Rules.Envoy.Exist() || s.State().Current.Restores != 2 {
		t.Errorf("after the rollback: %+v, %+v", rule, s.State().Current)
	}
	s.refuses(Change{Rollback: true, To: 9}, Invalid, "has revisions 1 to 4")
	s.makes(Change{Rollback: true, To: 1, Confirmed: true}, 5, "api")
	s.makes(Change{Remove: []revision.Kind{revision.Rules, revision.Policies}, Confirmed: true}, 6, "")
	if s.o.Rules.Requests.Exist() || s.o.Rules.Envoy.Exist() {
		t.Error("removed rules are in force")
	}
	if diff, err := s.Diff(t.Context(), 3, 0); err != nil || len(diff.Changes) < 2 || diff.Changes[0].Name != "web" || diff.Changes[0].Action != "removed" {
		t.Errorf("from revision 3: %+v, %v", diff, err)
	}
}

func TestARuleNeedsItsPolicy(t *testing.T) {
	s := newSingle(t)
	s.refuses(files(ruleOf("api")), Invalid, "rules.yaml:1:9: there is no policy 'api'")
	s.policySet("api", 7)
	s.makes(files(policies("web"), ruleOf("api")), 1, "api=7 web")
	s.makes(files(ruleOf("web")), 2, "api=7 web")
	dropped := files(policies("other"))
	s.refuses(dropped, Invalid, "no policy 'web'")
	dropped.DryRun = true
	s.refuses(dropped, Invalid, "no policy 'web'")
	s.refuses(Change{Remove: []revision.Kind{revision.Policies}, Confirmed: true}, Invalid, "no policy 'web'")

	s.makes(Change{Rollback: true, Confirmed: true}, 3, "api=7 web")
	s.o.Keyspace.Begin(0).DeletePolicy([]byte("api"))
	s.makes(dropped, 3, "web")
	s.makes(files(policies("web", "more")), 4, "more web") // the rule lacked its policy before
	s.makes(files(ruleOf("web")), 5, "more web")
	s.refuses(Change{Rollback: true, Confirmed: true}, Invalid, "no policy 'api'")
}

func TestARollbackGivesBackAPolicyOfPolicySet(t *testing.T) {
	s := newSingle(t)
	s.policySet("own", 7)
	s.makes(files(policies("api")), 1, "api own=7")
	if r := s.makes(files(policies("api", "own")), 2, "api own"); len(r.Warnings) != 1 {
		t.Errorf("warnings: %q", r.Warnings)
	}
	s.makes(Change{Rollback: true}, 3, "api own=7")
	s.refuses(Change{Rollback: true, Confirmed: true}, Invalid, "revision 3 is already a rollback to revision 1")
	s.makes(Change{Rollback: true, To: 2}, 4, "api own")
	s.makes(files(policies("api")), 5, "api")
}

func TestBadChangesAreRefused(t *testing.T) {
	s := newSingle(t)
	s.makes(files(policies("api")), 1, "api")
	one := func(k revision.Kind, text string) Change {
		return Change{Files: map[revision.Kind][]revision.File{k: {{Name: "f", Text: []byte(text)}}}}
	}
	for text, q := range map[string]Change{
		"files to apply or remove": {},
		"unknown kind":             one("users", "x"),
		"f:1:1: the file is":       one(revision.Policies, ""),
		"not YAML":                 one(revision.Rules, "rules: [{name"),
		"larger than 4 MiB":        one(revision.EnvoyRules, strings.Repeat("#", 4<<20+1)),
		"2 policies files":         files(policies("a"), policies("b")),
		"both given and removed":   {Files: files(policies("a")).Files, Remove: []revision.Kind{revision.Policies}},
		"the author has 201":       {Rollback: true, Author: strings.Repeat("x", 201)},
	} {
		s.refuses(q, Invalid, text)
	}
}
