package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestJourneysLeadThroughTheCode fails when docs/internals/architecture.md names a function that is no longer
// in the file beside it.
func TestJourneysLeadThroughTheCode(t *testing.T) {
	steps := regexp.MustCompile("`?([a-z][a-z_/]*/[a-z_]+\\.go)`? +`?([A-Za-z]+)").FindAllStringSubmatch(readRoot(t, "docs/internals/architecture.md"), -1)
	if len(steps) < 30 {
		t.Fatalf("only %d steps are found", len(steps))
	}
	for _, s := range steps {
		if found, _ := regexp.MatchString(`(?m)^func (\([^)]*\) )?`+s[2]+`\(`, readRoot(t, s[1])); !found {
			t.Errorf("%s has no function %s", s[1], s[2])
		}
	}
}

func TestThePackageMapMatchesTheTree(t *testing.T) {
	page := readRoot(t, "docs/internals/architecture.md")
	for _, layer := range []string{"engine", "cluster", "persist", "client"} { // for server, see TestServerImportsPointDown
		_, section, _ := strings.Cut(page, "\n### "+layer+"\n")
		section, _, _ = strings.Cut(section, "\n#")
		packages, err := os.ReadDir(filepath.Join(root, layer, "internal"))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range packages {
			if p.IsDir() && !strings.Contains(section, "`"+p.Name()+"`") {
				t.Errorf("the package map omits %s/internal/%s", layer, p.Name())
			}
		}
		for _, prefix := range regexp.MustCompile("`([a-z]+\\*)`").FindAllStringSubmatch(section, -1) {
			if files, _ := fs.Glob(os.DirFS(root), layer+"/"+prefix[1]+".go"); len(files) == 0 {
				t.Errorf("the package map has %s/%s, which matches no file", layer, prefix[1])
			}
		}
	}
}

// TestGoFilesInTheDocumentsExist fails when a document names a Go file, with its folder or
// without, that is no longer there.
func TestGoFilesInTheDocumentsExist(t *testing.T) {
	var files []string
	_ = fs.WalkDir(os.DirFS(root), ".", func(path string, _ fs.DirEntry, _ error) error {
		if strings.HasSuffix(path, ".go") {
			files = append(files, "/"+path)
		}
		return nil // a folder that cannot be read is a server's, not one of the sources
	})
	docs, _ := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	parts, _ := filepath.Glob(filepath.Join(root, "docs", "*", "*.md"))
	named := 0
	for _, doc := range slices.Concat(docs, parts, []string{filepath.Join(root, "CONTRIBUTING.md"), filepath.Join(root, "cluster", "raft_deviations.md")}) {
		for _, m := range regexp.MustCompile("`([a-z0-9_/]+\\.go)`").FindAllStringSubmatch(prose(t, doc), -1) {
			named++
			if !slices.ContainsFunc(files, func(file string) bool { return strings.HasSuffix(file, "/"+m[1]) }) {
				t.Errorf("%s names %s, which is not there", filepath.Base(doc), m[1])
			}
		}
	}
	if named < 10 {
		t.Errorf("only %d files are found", named)
	}
}
