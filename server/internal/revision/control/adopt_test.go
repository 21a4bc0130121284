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
	alone
	files map[string][]File
}

func (f followed) Shards() ([]store.Shard, string) {
	all, self := f.alone.Shards()
	for _, id := range []string{"a", "b"} {
		all[0].Nodes = append(all[0].Nodes, store.ClusterNode{NodeID: id, ServerID: id, Voter: true})
	}
	return all, self
}

func (f followed) Call(ctx context.Context, to store.ClusterNode, request []byte) ([]byte, bool, error) {
	return New(Options{Files: f.files[to.ServerID]}).Serve(ctx, request), true, nil
}

func TestNewRulesWaitForThePoliciesThatCameWithThem(t *testing.T) {
	s := newSingle(t)
	cluster := followed{alone{ks: s.o.Keyspace}, map[string][]File{}}
	s.o.Cluster = cluster
	reports := func(id, want string, texts ...string) {
		t.Helper()
		r := revision.Report{Seq: s.State().Reports[id].Seq, Node: id, Files: map[revision.Kind]revision.FileReport{}}
		cluster.files[id] = nil
		for k, list := range files(texts...).Files {
			p, err := rules.Parse(k, list)
			if err != nil {
				t.Fatal(err)
			}
			r.Files[k] = revision.FileReport{Digest: p.Digest}
			cluster.files[id] = append(cluster.files[id], File{Kind: k, Loaded: func() (*rules.Parsed, error) { return p, nil }})
		}
		_, err := s.adoptReportedFiles(t.Context(), &nodeReport{id, r})
		if now := s.State().Current; err != nil || fmt.Sprint(now.Number, now.Changed, now.Author) != want {
			t.Fatalf("%s has %q: %+v, %v; want %s", id, texts, now, err, want)
		}
	}
	reports(aloneID, "0 []")
	reports("a", "0 []", policies("old"))
	reports("b", "1 [policies]files of a, b", policies("old"))
	reports("a", "1 [policies]files of a, b", policies("new"), ruleOf("new")) // the only voter with rules
	reports("b", "2 [policies rules]files of a, b", policies("new"))

	// Without a new policies file, nothing is worth waiting for.
	reports("a", "3 [rules]files of a", policies("new"), ruleOf("typo"))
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
	if err := s.step(s.Context()); err != nil {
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
	s.settledSet = nil
	if err := s.step(t.Context()); err != nil || s.o.Keyspace.Begin(0).PolicySet() != before {
		t.Errorf("a try that fails as before is an edit, which starts the next: %v", err)
	}
	s.o.Keyspace.Begin(0).DeletePolicy([]byte("p1"))
	if err := s.step(t.Context()); err != nil || s.State().Current.Number != 1 || s.State().Refused != "" {
		t.Errorf("with room: %+v, %q, %v", s.State().Current, s.State().Refused, err)
	}
}

func TestAnApplyOutlastsFilesThatWereHeldBack(t *testing.T) {
	s := refusedFile(t)
	if _, err := s.Change(t.Context(), files(policies("applied"))); err != nil {
		t.Fatal(err)
	}
	s.o.Keyspace.Begin(0).DeletePolicy([]byte("p1"))
	if err := s.step(t.Context()); err != nil || s.State().Current.Number != 1 || s.State().Refused != "" {
		t.Fatalf("without an edit: %+v, %q, %v", s.State().Current, s.State().Refused, err)
	}
	s.withFiles(policies("a", "c"))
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
		{[]string{policies("a", "b"), ruleOf("a")}, "files and the removal of --envoy-rules"},
		{nil, "removal of --policies, --rules"},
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
		restarted.activate()
		if err != nil || strings.Count(log.String(), "policies=[login]") != want {
			t.Errorf("%v, want %d warnings in\n%s", err, want, &log)
		}
	}
}
