//go:build integration

package main

import (
	"fmt"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const apiHead = `# The Go API: the exported names of client, client/httplimit and server/embedded. make docs writes this file.
# A released name must stay: see reference/compatibility.md.
`

// apiPackages are the packages of the Go API.
var apiPackages = []string{"client", "client/httplimit", "server/embedded"}

// TestAPIDocumentIsCurrent holds docs/api.txt to the exported names, so that each new one shows in a review. With
// -update it writes the file.
func TestAPIDocumentIsCurrent(t *testing.T) {
	const path = "docs/api.txt"
	lines := exportedNames(t)
	want := apiHead + strings.Join(lines, "\n") + "\n"
	if *update {
		if err := os.WriteFile(filepath.Join(root, path), []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	doc := readRoot(t, path)
	if doc == want {
		return
	}
	var diff string
	listed := strings.Split(strings.TrimSpace(strings.TrimPrefix(doc, apiHead)), "\n")
	for _, line := range listed {
		if !slices.Contains(lines, line) {
			diff += "\n- " + line
		}
	}
	for _, line := range lines {
		if !slices.Contains(listed, line) {
			diff += "\n+ " + line
		}
	}
	t.Errorf("%s differs from the exported names. A released name (-) must stay. A new one (+) is permanent, so unexport it or "+
		"move it under internal/ if you can. If the change is meant, run make docs.%s", path, diff)
}

// exportedNames returns the sorted lines of docs/api.txt. It reads what the compiler has found, because fields and
// methods also come from aliases and embedded types.
func exportedNames(t *testing.T) []string {
	args := []string{"-export", "-deps"}
	for _, name := range apiPackages {
		args = append(args, "./"+name)
	}
	packages, exports := listPackages(t, args...), map[string]string{}
	for _, p := range packages {
		exports[p.ImportPath] = p.Export
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	var lines []string
	for _, p := range packages {
		if layerOf(p.ImportPath) == "" {
			continue
		}
		// go test caches a result until something changes that the test itself has read.
		if _, err := os.ReadDir(p.Dir); err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(apiPackages, strings.TrimPrefix(p.ImportPath, module+"/")) {
			continue
		}
		pkg, err := compiled.Import(p.ImportPath)
		if err != nil {
			t.Fatal(err)
		}
		list := apiList{pkg: pkg}
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				list.declaration(pkg.Scope().Lookup(name))
			}
		}
		lines = append(lines, list.lines...)
	}
	slices.Sort(lines)
	return lines
}

// apiList collects the lines of one package.
type apiList struct {
	pkg   *types.Package
	lines []string
}

func (l *apiList) add(name, kind string, t types.Type) {
	line := fmt.Sprintf("%s.%s %s", strings.TrimPrefix(l.pkg.Path(), module+"/"), name, kind)
	if t != nil {
		text := types.TypeString(t, func(p *types.Package) string {
			if p == l.pkg {
				return ""
			}
			return p.Name()
		})
		if kind == "func" || kind == "method" || kind == "pointer method" {
			text = strings.TrimPrefix(text, "func")
		}
		line += " " + text
	}
	l.lines = append(l.lines, line)
}

func (l *apiList) declaration(o types.Object) {
	switch o := o.(type) {
	case *types.Const:
		l.add(o.Name(), "const", o.Type())
	case *types.Var:
		l.add(o.Name(), "var", o.Type())
	case *types.Func:
		l.add(o.Name(), "func", o.Type())
	case *types.TypeName:
		t := types.Unalias(o.Type())
		if o.IsAlias() && !hidden(t) {
			l.add(o.Name(), "alias", t)
			return
		}
		switch under := t.Underlying().(type) {
		case *types.Struct:
			l.add(o.Name(), "type struct", nil)
			l.fields(o.Name(), under)
		case *types.Interface:
			l.add(o.Name(), "type interface", nil)
		default:
			l.add(o.Name(), "type", under)
		}
		l.methods(o.Name(), t)
	}
}

// hidden reports whether other modules cannot name a type, or what it points to. Its fields and methods are then listed
// under the names that expose them.
func hidden(t types.Type) bool {
	named, ok := pointee(t).(*types.Named)
	return ok && named.Obj().Pkg() != nil && (!named.Obj().Exported() || isInternal(named.Obj().Pkg().Path()))
}

func pointee(t types.Type) types.Type {
	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		t = p.Elem()
	}
	return types.Unalias(t)
}

func (l *apiList) fields(owner string, s *types.Struct) {
	for f := range s.Fields() {
		switch {
		case f.Exported() && f.Embedded():
			l.add(owner+"."+f.Name(), "embedded", f.Type())
		case f.Exported():
			l.add(owner+"."+f.Name(), "field", f.Type())
		}
		if inner, ok := pointee(f.Type()).Underlying().(*types.Struct); ok && f.Embedded() && hidden(f.Type()) {
			l.fields(owner, inner)
		}
	}
}

// methods leaves out those that come from an exported embedded field of a type that has its own lines or documentation.
func (l *apiList) methods(owner string, t types.Type) {
	ofValue, all := types.NewMethodSet(t), types.NewMethodSet(types.NewPointer(t))
	if types.IsInterface(t) {
		all = ofValue
	}
	for m := range all.Methods() {
		if s, ok := t.Underlying().(*types.Struct); ok && len(m.Index()) > 1 && !hidden(s.Field(m.Index()[0]).Type()) {
			continue
		}
		switch name := m.Obj().Name(); {
		case !m.Obj().Exported():
		case ofValue.Lookup(nil, name) != nil:
			l.add(owner+"."+name, "method", m.Type())
		default:
			l.add(owner+"."+name, "pointer method", m.Type())
		}
	}
}

// publicLayers are the patterns of all packages that other modules can import, and of the internal ones below them.
var publicLayers = []string{"./client/...", "./cluster/...", "./engine/...", "./persist/...", "./server/..."}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }

func isPublic(p goPackage) bool {
	return layerOf(p.ImportPath) != "" && !isInternal(p.ImportPath) && len(p.GoFiles) > 0
}

// TestPublicPackagesSayWhoImportsThem wants the comment of each to tell applications whether it is meant for them.
func TestPublicPackagesSayWhoImportsThem(t *testing.T) {
	audience := regexp.MustCompile(`Applications\s+(may|should\s+not)\s+import\s+it\b`)
	for _, p := range listPackages(t, publicLayers...) {
		if !isPublic(p) {
			continue
		}
		var comment string
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			comment += f.Doc.Text()
		}
		if !strings.HasPrefix(comment, "Package "+p.Name+" ") || !audience.MatchString(comment) {
			t.Errorf(`the comment of %s must say what the package does, and "Applications may import it" or "Applications should not import it"`, p.ImportPath)
		}
	}
}
