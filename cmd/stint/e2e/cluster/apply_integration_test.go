//go:build integration && unix

package cluster

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// readerFunc is an operator who takes time to answer.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

func TestAppliesOnTwoShards(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		first, second := b.AddGroup("a", 3), b.AddGroup("b", 1)
		b.repair()
		first.AwaitServing()
		second.AwaitServing()
		first.AddShard(second)
		all, near, far := slices.Concat(first, second), b.shell(first[0]), b.shell(second[0])
		far.want(0, "Revision 1 is in force on every node.", "apply", far.file("p.yaml", apiPolicy(10)+loginPolicy))
		wantCapacity(t, 10, all...)

		// Of two that have seen the same revision, one wins.
		var codes [2]int
		var racing sync.WaitGroup
		for i, s := range []*shell{near, far} {
			path := s.file("p.yaml", apiPolicy(20+i)+loginPolicy)
			racing.Go(func() { codes[i], _, _ = s.run("apply", path, "--if-revision", "1") })
		}
		racing.Wait()
		if codes[0]+codes[1] != 1 {
			t.Fatalf("the exit codes are %v", codes)
		}
		wantCapacity(t, int64(20+slices.Index(codes[:], 0)), all...)

		// An answer counts only for the difference that was shown.
		far.attended, far.stdin = true, readerFunc(func(answer []byte) (int, error) {
			near.want(0, "Revision 3", "apply", near.file("p.yaml", apiPolicy(30)+loginPolicy), "--author", "bob")
			return copy(answer, "yes\n"), nil
		})
		far.want(1, `revision 3 by "user default (bob)" is in force`, "apply", far.file("p.yaml", apiPolicy(40)))
		wantCapacity(t, 30, all...)

		leader := first.AwaitLeader()
		followers := first.Without(leader)
		followers[0].Kill()
		far.want(0, "once they catch up: 1/"+followers[0].Name+".", "apply", far.file("p.yaml", apiPolicy(50)+loginPolicy))

		followers[1].Kill()
		for _, s := range []*shell{b.shell(leader), far} {
			s.want(1, "CLUSTERDOWN", "apply", s.file("p.yaml", apiPolicy(60)+loginPolicy))
			s.want(1, "CLUSTERDOWN", "config", "rollback", "--yes")
		}
		b.repair()
		first.AwaitServing()
		if kept := far.history(); len(kept) != 4 {
			t.Errorf("%+v", kept)
		}
		wantCapacity(t, 50, all...)

		sidecar := b.AddSidecar("s", first)
		sidecar.Start()
		b.shell(sidecar).want(1, "give --addr of its upstream", "config", "history")
	})
}

func TestBadFilesChangeNothing(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := singleShell(b)
		good, envoy := apiPolicy(1000)+"    shadow: false\n", envoyDomain("shop")
		first := s.file("good.yaml", good)
		s.want(0, "Revision 1", "apply", first, s.file("envoy.yaml", envoy))
		for text, want := range map[string]string{
			"":                                 "the file is empty",
			"# nothing\n":                      "unknown kind of file",
			"policies:\n":                      "bad.yaml:1:",
			"pol":                              "bad.yaml:1:1: want the key policies",
			"{\"policies\": {":                 "not YAML",
			"addr: :6390\n":                    "a file for --config",
			"user app on nopass\n":             "a file for --aclfile",
			"policies:\n  a: {x: 1}\n  b: 2\n": "\nstint: " + filepath.Join(s.dir, "bad.yaml:3:"),
			good + strings.Repeat("#", 4<<20):  "larger than 4 MiB",
		} {
			s.want(1, want, "apply", "--yes", s.file("bad.yaml", text))
		}
		s.want(1, "give --yes", "apply", s.file("bad.yaml", apiPolicy(1000)), "--remove", "envoy-rules")
		s.want(1, "are both rules files", "apply", s.file("rules1.yaml", loginRule), s.file("rules2.yaml", loginRule))
		s.want(1, "a directory may contain only Envoy rules", "apply", s.dir)
		s.want(1, "cannot be read", "apply", filepath.Join(s.dir, "missing.yaml"))
		s.want(1, "both given and removed", "apply", first, "--remove", "policies")
		s.want(1, "want printable text", "apply", s.file("next.yaml", apiPolicy(7)), "--author", "a\nb")
		s.want(2, "is not one of", "apply", "--remove", "users")
		if all := s.history(); len(all) != 1 {
			t.Errorf("%+v", all)
		}
		wantCapacity(t, 1000, s.node)
	})
}
