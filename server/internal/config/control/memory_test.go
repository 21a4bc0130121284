package control

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
)

// dense returns an Envoy file whose tree takes about 100 times its size.
func dense(size int) string {
	return "domain: large\ndescriptors: []\nmetadata: [" + strings.Repeat("a,", size/2) + "]\n"
}

// notSmall is the size of a dense file that takes just more than memlimit.Small.
const notSmall = 170 << 10

func setMemoryLimit(t *testing.T, bytes int64) {
	before := debug.SetMemoryLimit(bytes)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
}

func TestChangeThatCannotFitIsRejected(t *testing.T) {
	s := newSingle(t)
	setMemoryLimit(t, 262<<20)
	q := files(dense(4_000_000))
	for _, q.DryRun = range []bool{true, false} {
		_, err := s.Change(t.Context(), q)
		if !hasCode(err, Invalid) || !strings.Contains(err.Error(), "has 4000043 bytes, and was not loaded: loading takes at least 382 MiB") {
			t.Errorf("dry run %v: %v", q.DryRun, err)
		}
	}
	s.makes(files(policies("a")), 1, "a")
}

func TestAppliedRulesAreParsedOnce(t *testing.T) {
	s := newSingle(t)
	q := files(dense(100))
	s.makes(q, 1, "")
	if sent, used := q.Files[revision.EnvoyRules][0].Text, s.o.Rules.InUse(revision.EnvoyRules).Files[0].Text; &sent[0] != &used[0] {
		t.Error("the rules in use come from the stored copy")
	}
}

func TestUploadsThatWaitAreBounded(t *testing.T) {
	s := newSingle(t)
	setMemoryLimit(t, 256<<20)
	large := files(dense(3_900_000))
	var releases []func()
	for range 4 {
		release, err := s.admitUpload(&large)
		if err != nil {
			t.Fatal(err)
		}
		releases = append(releases, release)
	}
	if _, err := s.Change(t.Context(), large); !strings.Contains(fmt.Sprint(err), "no memory for 3900043 more: try again") {
		t.Errorf("the fifth upload: %v", err)
	}
	s.makes(files(policies("a")), 1, "a")
	for _, release := range releases {
		release()
	}
	if left := s.uploadBytes.Load(); left != 0 {
		t.Errorf("%d bytes are still counted", left)
	}
}

// withPeers is a leader whose peers send fixed replies.
type withPeers struct {
	Cluster
	replies map[string]response
}

func (c withPeers) Shards() ([]store.Shard, string) {
	all, self := c.Cluster.Shards()
	for name := range c.replies {
		all[0].Nodes = append(all[0].Nodes, store.ClusterNode{ServerID: name, NodeID: name, Voter: true})
	}
	return all, self
}

func (c withPeers) Call(_ context.Context, to store.ClusterNode, _ []byte) ([]byte, bool, error) {
	reply, err := json.Marshal(c.replies[to.NodeID])
	return reply, true, err
}

func TestChangeMustFitEveryNode(t *testing.T) {
	s := newSingle(t)
	var own response
	if err := json.Unmarshal(s.Serve(t.Context(), []byte(`{"room":true}`)), &own); err != nil || own.Room == nil {
		t.Fatalf("a node does not tell its room: %+v, %v", own, err)
	}
	s.o.Cluster = withPeers{s.o.Cluster, map[string]response{
		"large": own,
		"small": {Served: true, Room: new(int64(16 << 20))},
		"busy":  {Served: true, Error: errNoLeader},
	}}
	_, err := s.Change(t.Context(), files(dense(notSmall)))
	const want = "node small could not load the files: loading takes at least 17 MiB of memory, and there is room for 16 MiB: " +
		"raise the memory cap of the server (or GOMEMLIMIT), or shorten the file"
	if fmt.Sprint(err) != want || s.State().Current.Number != 0 {
		t.Errorf("revision %d after: %v", s.State().Current.Number, err)
	}
}
