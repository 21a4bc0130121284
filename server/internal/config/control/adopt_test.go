package control

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// followed is a leader without files, and two followers with those in files.
type followed struct {
	standalone
	files map[string][]File
}

func (f followed) Shards() ([]store.Shard, string) {
	all, self := f.standalone.Shards()
	for _, id := range []string{"a", "b"} {
		all[0].Nodes = append(all[0].Nodes, store.ClusterNode{NodeID: id, ServerID: id, Voter: true})
	}
	return all, self
}

func (f followed) Call(ctx context.Context, to store.ClusterNode, request []byte) ([]byte, bool, error) {
	return New(Options{Files: f.files[to.ServerID]}).Serve(ctx, request), true, nil
}

// leader is the controller of a followed cluster.
type leader struct {
	single
	followed
}

func newLeader(t *testing.T) leader {
	s := newSingle(t)
	cluster := followed{standalone{ks: s.o.Keyspace}, map[string][]File{}}
	s.o.Cluster = cluster
	return leader{s, cluster}
}

// load gives a node files with these texts, and returns the report that it would send.
func (l leader) load(id string, texts ...string) *nodeReport {
	r := revision.Report{Seq: l.State().Reports[id].Seq, Node: id, Files: map[revision.Kind]revision.FileReport{}}
	l.files[id] = nil
	for k, list := range files(texts...).Files {
		p, err := rules.Parse(k, list)
		if err != nil {
			l.Fatal(err)
		}
		r.Files[k] = revision.FileReport{Digest: p.Digest}
		l.files[id] = append(l.files[id], File{Kind: k, Loaded: func() (*rules.Parsed, error) { return p, nil }})
	}
	return &nodeReport{id, r}
}

// expectAfter hands the leader a report, or none, and compares the revision that is then in force.
func (l leader) expectAfter(r *nodeReport, want string) {
	l.Helper()
	_, err := l.adoptReportedFiles(l.Context(), r)
	if now := l.State().Current; err != nil || fmt.Sprint(now.Number, now.Changed, now.Author) != want {
		l.Fatalf("after %+v: %+v, %v; want %s", r, now, err, want)
	}
}

func TestNewRulesWaitForThePoliciesThatCameWithThem(t *testing.T) {
	l := newLeader(t)
	l.expectAfter(l.load(standaloneID), "0 []")
	l.expectAfter(l.load("a", policies("old")), "0 []")
	l.expectAfter(l.load("b", policies("old")), "1 [policies]files of a, b")
	l.expectAfter(l.load("a", policies("new"), ruleOf("new")), "1 [policies]files of a, b") // the only voter with rules
	l.expectAfter(l.load("b", policies("new")), "2 [policies rules]files of a, b")

	// Without a new policies file, nothing is worth waiting for.
	l.expectAfter(l.load("a", policies("new"), ruleOf("typo")), "3 [rules]files of a")
}

func TestFilesOfOneEditAreFetchedAllOrNone(t *testing.T) {
	for name, fetchable := range map[string]string{"policies": policies("old", "new"), "rules": ruleOf("new")} {
		t.Run("only the "+name+" arrive", func(t *testing.T) {
			const before = "1 [policies rules]files of a, b"
			l := newLeader(t)
			l.expectAfter(l.load(standaloneID), "0 []")
			l.expectAfter(l.load("a", policies("old", "new", "dropped"), ruleOf("dropped")), "0 []")
			l.expectAfter(l.load("b", policies("old", "new", "dropped"), ruleOf("dropped")), before)
			l.expectAfter(l.load("a", policies("old", "new"), ruleOf("new")), before)
			report := l.load("b", policies("old", "new"), ruleOf("new"))

			// Both nodes stop between the leader's two fetches.
			l.load("a", fetchable)
			l.load("b", fetchable)
			l.expectAfter(report, before)

			l.load("a", policies("old", "new"), ruleOf("new"))
			l.expectAfter(nil, "2 [policies rules]files of a, b")
		})
	}
}

func TestAFileThatCannotBeFetchedDoesNotHoldBackOtherNodes(t *testing.T) {
	l := newLeader(t)
	l.expectAfter(l.load(standaloneID), "0 []")
	l.expectAfter(l.load("b", policies("old")), "0 []")
	report := l.load("a", ruleOf("old"))
	l.load("a")
	l.expectAfter(report, "1 [policies]files of b")
}

// withFiles gives the server files with these texts, and reports them.
func (s single) withFiles(texts ...string) {
	s.o.Files = nil
	for k, list := range files(texts...).Files {
		p, err := rules.Parse(k, list)
		if err != nil {
			s.Fatal(err)
		}
		s.o.Files = append(s.o.Files, File{Kind: k, Loaded: func() (*rules.Parsed, error) { return p, nil }, Changing: func(context.Context) bool { return false }})
	}
	if err := s.reportAndAdopt(s.Context()); err != nil {
		s.Fatal(err)
	}
}

// refusedFile returns a server with a file that is refused, because POLICY SET has left no room for it.
func refusedFile(t *testing.T) single {
	s := newSingle(t)
	err := s.o.Keyspace.Begin(0).EditPolicies(func(set *policy.Set) (err error) {
		p, _ := policy.Parse([]byte("p"), bytes.Fields([]byte("token-bucket 1 1/h")))
		for i := 1; i < policy.MaxPolicies && err == nil; i++ {
			p.Name = fmt.Sprint("p", i)
			err = set.Put(p)
		}
		return err
	})
	s.withFiles(policies("a", "b"))
	if err != nil || s.State().Refused == "" {
		t.Fatalf("the file is not refused: %v", err)
	}
	return s
}

func TestARefusedFileIsTriedAgainOnlyAfterAChange(t *testing.T) {
	s := refusedFile(t)
	before := s.o.Keyspace.Begin(0).PolicySet()
	s.lastTriedSet = nil
	if err := s.reportAndAdopt(t.Context()); err != nil || s.o.Keyspace.Begin(0).PolicySet() != before {
		t.Errorf("a try that fails as before is an edit, which starts the next: %v", err)
	}
	s.o.Keyspace.Begin(0).DeletePolicy([]byte("p1"))
	if err := s.reportAndAdopt(t.Context()); err != nil || s.State().Current.Number != 1 || s.State().Refused != "" {
		t.Errorf("with room: %+v, %q, %v", s.State().Current, s.State().Refused, err)
	}
}

func TestAnApplyOutlastsFilesThatWereHeldBack(t *testing.T) {
	s := refusedFile(t)
	if _, err := s.Change(t.Context(), files(policies("applied"))); err != nil {
		t.Fatal(err)
	}
	s.o.Keyspace.Begin(0).DeletePolicy([]byte("p1"))
	if err := s.reportAndAdopt(t.Context()); err != nil || s.State().Current.Number != 1 || s.State().Refused != "" {
		t.Fatalf("without an edit: %+v, %q, %v", s.State().Current, s.State().Refused, err)
	}
	s.withFiles(policies("applied", "c"))
	if s.State().Current.Number != 2 {
		t.Errorf("after an edit: %+v", s.State().Current)
	}
}

func TestTheHistoryNamesAnOptionThatIsGone(t *testing.T) {
	s := newSingle(t)
	for _, c := range []struct {
		texts  []string
		author string
	}{
		{[]string{policies("a"), ruleOf("a"), "domain: shop\ndescriptors: []"}, "files"},
		{[]string{policies("a", "b"), ruleOf("a")}, "files"},
		{[]string{ruleOf("b")}, "files and the removal of --policies"},
		{[]string{policies("a", "b"), ruleOf("b")}, "files"},
		{nil, "removal of --policies"},
	} {
		s.withFiles(c.texts...)
		if s.State().Current.Author != c.author {
			t.Errorf("%+v, want %q", s.State().Current, c.author)
		}
	}
}

func TestAPolicyThatAFileDropsAtTheStartIsLogged(t *testing.T) {
	s := newSingle(t)
	s.withFiles(policies("api"))
	edited := s.o.Files
	s.withFiles(policies("api", "login"))
	for _, want := range []int{1, 0} { // the second start has no edit
		var log strings.Builder
		o := s.o
		o.Files, o.Log = edited, slog.New(slog.NewTextHandler(&log, nil))
		restarted, tx := New(o), o.Keyspace.Begin(0)
		err := restarted.Begin(tx)
		tx.End()
		restarted.activateRevision()
		if err != nil || strings.Count(log.String(), "policies=[login]") != want {
			t.Errorf("%v, want %d warnings in\n%s", err, want, &log)
		}
	}
}
