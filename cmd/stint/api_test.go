package main

import (
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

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
