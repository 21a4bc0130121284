package control

import (
	"context"
	"fmt"
	"testing"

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
	cluster := followed{alone{s.o.Keyspace}, map[string][]File{}}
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
		_, err := s.settle(t.Context(), &nodeReport{id, r})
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
