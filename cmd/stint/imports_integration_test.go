//go:build integration

package main

import (
	"encoding/json"
	"errors"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/stint-dev/stint"

// goPackage is what go list says about a package.
type goPackage struct {
	ImportPath   string
	Name         string
	Imports      []string
	TestImports  []string
	XTestImports []string
	Module       struct{ Path string }
	Standard     bool
	Dir          string
	GoFiles      []string
	Export       string // the compiler's file of its types, with -export
}

// listPackages runs go list -json with its arguments in the module's folder. With
// a profile for the compiler, packages would be there once for each program.
func listPackages(t *testing.T, args ...string) []goPackage {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-pgo=off", "-json=ImportPath,Name,Imports,TestImports,XTestImports,Module,Standard,Dir,GoFiles,Export"}, args...)...)
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var list []goPackage
	dec := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p goPackage
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return list
		} else if err != nil {
			t.Fatal(err)
		}
		list = append(list, p)
	}
}

// layerOf is the top-level folder of a package of this module, "" for others.
func layerOf(path string) string {
	rest, ok := strings.CutPrefix(path, module+"/")
	if !ok {
		return ""
	}
	layer, _, _ := strings.Cut(rest, "/")
	return layer
}

// TestImportsPointOneWay holds the rule of the layout: cmd → server, cluster,
// persist → engine, and those three meet in server/embedded alone. The client knows the engine, and server/answer,
// so that an HTTP caller is told the same by a Go program as by a gateway that asks the server.
func TestImportsPointOneWay(t *testing.T) {
	allowed := map[string][]string{
		"engine":  {"engine"},
		"server":  {"server", "engine"},
		"persist": {"persist", "engine"},
		"cluster": {"cluster", "engine"},
		"client":  {"client", "engine"},
		"cmd":     {"cmd", "server", "persist", "cluster", "engine"},
		"bench":   {"bench"}, // it measures the server of any commit, from outside
	}
	for _, p := range listPackages(t, "./...") {
		from := layerOf(p.ImportPath)
		to, ok := allowed[from]
		if !ok {
			if p.Name != "main" { // a program that somebody tries out, as the README has it
				t.Errorf("%s is in no known folder", p.ImportPath)
			}
			continue
		}
		for _, imported := range p.Imports {
			layer := layerOf(imported)
			if from == "client" && imported == module+"/server/answer" {
				continue
			}
			// This application is what the benchmark of middleware measures.
			if p.ImportPath == module+"/bench/apps/nethttp" && layer == "client" {
				continue
			}
			// A sidecar borrows with the code of the Go client, so that both keep the same promises. That package
			// imports the engine alone.
			if p.ImportPath == module+"/server/internal/backend/upstream" && imported == module+"/client/borrow" {
				continue
			}
			if p.ImportPath == module+"/server/embedded" && (layer == "cluster" || layer == "persist") {
				continue
			}
			if from != "cmd" && imported == module+"/server/embedded" {
				t.Errorf("%s imports %s, which is above it", p.ImportPath, imported)
			}
			if layer != "" && !strings.Contains(" "+strings.Join(to, " ")+" ", " "+layer+" ") {
				t.Errorf("%s imports %s: %s may import %s only", p.ImportPath, imported, from, strings.Join(to, ", "))
			}
		}
	}
}

// place is the position of a package in the tree of server/, counted from the top.
type place struct{ row, layer int }

// serverTree reads the tree in the architecture page, by import path.
func serverTree(t *testing.T) map[string]place {
	_, section, _ := strings.Cut(readRoot(t, "docs/internals/architecture.md"), "\n### server\n")
	_, block, _ := strings.Cut(section, "```text\n")
	block, _, _ = strings.Cut(block, "```")
	const layerColumn = len("front ends  ")
	tree, layer := map[string]place{}, 0
	for line := range strings.Lines(block) {
		if line[0] != ' ' {
			layer++
		}
		name := strings.Fields(line[layerColumn:])[0]
		if !strings.HasPrefix(name, "server/") {
			name = "server/internal/" + name
		}
		tree[module+"/"+name] = place{row: len(tree), layer: layer}
	}
	return tree
}

// testedFromAbove has the packages whose external tests (package x_test) hold them to the real code of a higher layer,
// which a copy in the test could not replace.
var testedFromAbove = map[string][]string{
	"access/acl":    {"handlers/introspect"}, // every command has its permissions
	"backend/local": {"handlers/introspect"}, // every command reaches the journal
	"config/diff":   {"httpapi", "envoy"},    // a diff predicts the keys that the front ends derive
}

// TestServerImportsPointDown holds the packages of server/ to the tree in the architecture page, on every system and
// with the tagged tests.
func TestServerImportsPointDown(t *testing.T) {
	const internal = module + "/server/internal/"
	tree := serverTree(t)
	unseen := maps.Clone(tree)
	err := fs.WalkDir(os.DirFS(root), "server", func(file string, _ fs.DirEntry, err error) error {
		if !strings.HasSuffix(file, ".go") {
			return err
		}
		pkg := module + "/" + path.Dir(file)
		from, isListed := tree[pkg]
		if !isListed {
			t.Errorf("the tree in the architecture page omits the package of %s", file)
			return nil
		}
		delete(unseen, pkg)
		source, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, file), nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range source.Imports {
			imported := strings.Trim(spec.Path.Value, `"`)
			to, inServer := tree[imported]
			openToTests := to.layer == from.layer || imported == internal+"backend/local"
			if strings.HasSuffix(source.Name.Name, "_test") {
				above := testedFromAbove[strings.TrimPrefix(pkg, internal)]
				openToTests = openToTests || slices.Contains(above, strings.TrimPrefix(imported, internal))
			}
			allowed := to.row > from.row || (openToTests && strings.HasSuffix(file, "_test.go"))
			if inServer && !allowed {
				t.Errorf("%s imports %s, which is above it", file, imported)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range unseen {
		t.Errorf("the architecture page has %s, which does not exist", name)
	}
}

// borders lists the packages of this module that an internal package may import. A name without a slash is a sibling.
// None may import its parent, so each can be read without Group, State, Client or Tx.
var borders = map[string]string{
	"engine/internal/view": "engine/limit",

	"persist/internal/boltfile": "",
	"persist/internal/codec":    "",
	"persist/internal/durable":  "",
	"persist/internal/journal":  "durable",
	"persist/internal/fileerr":  "boltfile",
	"persist/internal/boltdb":   "boltfile fileerr",
	"persist/internal/datadir":  "durable fileerr",
	"persist/internal/disktest": "codec durable fileerr",
	"persist/internal/raftlog":  "boltdb boltfile codec datadir durable fileerr",
	"persist/internal/snapshot": "boltdb boltfile codec datadir durable fileerr",

	"cluster/internal/port":       "seeded engine/grid",
	"cluster/internal/seeded":     "",
	"cluster/internal/rpc":        "engine/store",
	"cluster/internal/identity":   "state",
	"cluster/internal/peer":       "port rpc state",
	"cluster/internal/failover":   "peer port rpc engine/grid",
	"cluster/internal/splitbrain": "peer port state engine/grid",
	"cluster/internal/recovery":   "failover identity peer port rpc",

	"client/internal/reply": "engine/store",
	"client/internal/conn":  "reply",
}

func TestInternalPackagesKeepTheirBorders(t *testing.T) {
	unseen := maps.Clone(borders)
	for _, p := range listPackages(t, "./...") {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if slices.Contains(p.Imports, module+"/persist/internal/disktest") {
			t.Errorf("%s imports disktest outside of its tests", name)
		}
		border, hasBorder := borders[name]
		if !hasBorder {
			continue
		}
		delete(unseen, name)
		for _, imported := range p.Imports {
			ours, isOurs := strings.CutPrefix(imported, module+"/")
			short := strings.TrimPrefix(ours, path.Dir(name)+"/")
			if isOurs && !slices.Contains(strings.Fields(border), short) {
				t.Errorf("%s imports %s, but may import only [%s]", name, ours, border)
			}
		}
	}
	for name := range unseen {
		t.Errorf("%s has a border, but does not exist", name)
	}
}

// TestEngineNeedsTheStandardLibraryOnly keeps the engine embeddable: no
// dependency but a hash, and in the decision functions none at all, nor
// anything that reads a clock or does I/O.
func TestEngineNeedsTheStandardLibraryOnly(t *testing.T) {
	for _, p := range listPackages(t, "-deps", "./engine/...") {
		if !p.Standard && layerOf(p.ImportPath) != "engine" && p.ImportPath != "github.com/cespare/xxhash/v2" {
			t.Errorf("the engine depends on %s", p.ImportPath)
		}
	}
	for _, p := range listPackages(t, "./engine/limit") {
		for _, imported := range p.Imports {
			switch imported {
			case "time", "os", "net", "log", "log/slog", "sync", "math/rand", "math/rand/v2":
				t.Errorf("the decision functions import %s: they must stay pure", imported)
			}
			if layerOf(imported) != "" || strings.Contains(imported, ".") {
				t.Errorf("the decision functions import %s: the standard library only", imported)
			}
		}
	}
	for _, p := range listPackages(t, "./engine") {
		for _, imported := range p.Imports {
			switch imported {
			case "time", "os", "net", "log", "log/slog":
				t.Errorf("the engine imports %s: it has no clock, I/O or log", imported)
			}
		}
	}
}

// In a user's module, go mod tidy also loads the tests of every package that the client imports, whatever their tags.
// One test that starts a server would put Raft, bbolt and gRPC into that go.sum.
func TestTheClientAndItsTestsNeedFewModules(t *testing.T) {
	allowed := []string{
		module, "github.com/redis/go-redis/v9", "github.com/cespare/xxhash/v2", "go.uber.org/atomic", "golang.org/x/sys", "github.com/felixge/httpsnoop",
		// for tests
		"github.com/tidwall/redcon", "github.com/tidwall/btree", "github.com/tidwall/match", "github.com/dunglas/httpsfv", "go.uber.org/goleak", "pgregory.net/rapid",
	}
	args := []string{"-tags=integration,slow", "-deps", "./client", "./client/borrow", "./client/httplimit"}
	for _, p := range listPackages(t, args...) {
		if p.Module.Path == module {
			args = slices.Concat(args, p.TestImports, p.XTestImports)
		}
	}
	var extra []string
	for _, p := range listPackages(t, args...) {
		if !p.Standard && !slices.Contains(allowed, p.Module.Path) {
			extra = append(extra, p.Module.Path)
		}
	}
	slices.Sort(extra)
	if len(extra) > 0 {
		t.Errorf("users of the client get %v into their go.sum: put tests that need a server into a package such as client/httplimit/internal/served", slices.Compact(extra))
	}
}
