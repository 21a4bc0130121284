//go:build integration && !race

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestRenamesAreDurable finds renames that a power loss could undo while it keeps later writes.
func TestRenamesAreDurable(t *testing.T) {
	bareCall := regexp.MustCompile(`\b(os|syscall|unix)\.(Rename|Link)(at2?)?\b`)
	for _, p := range listPackages(t, "-deps", "./cmd/stint") {
		if layerOf(p.ImportPath) == "" {
			continue
		}
		for _, name := range p.GoFiles {
			source, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Contains(source, []byte(".Rename")) && !bytes.Contains(source, []byte(".Link")) {
				continue // the pattern is much slower
			}
			file := strings.TrimPrefix(p.ImportPath, module+"/") + "/" + name
			if call := bareCall.Find(source); call != nil && file != "persist/internal/durable/rename.go" && file != "cluster/node_renamefile.go" {
				t.Errorf("%s uses %s, which syncs no directory: use persist.Rename or persist.Publish", file, call)
			}
		}
	}
}
