// Command overlay writes the -overlay file with which a seed of the simulation repeats exactly. It copies some source
// files of the installed Go and of stint, and edits the copies. make sim runs it at the root of the repository:
//
//	go run ./cmd/stint/e2e/internal/overlay GOROOT DIR
//	go test -overlay DIR/overlay.json …
//
// edits.go has each source of chance, and what replaces it. A binary with this overlay is fit only for the simulation.
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: overlay GOROOT DIR")
		os.Exit(2)
	}
	if err := generate(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "seeds cannot be replayed:", err)
		os.Exit(1)
	}
}

func generate(goroot, dir string) error {
	const editsFile = "cmd/stint/e2e/internal/overlay/edits.go"
	library := filepath.Join(goroot, "src")
	files, err := applyEdits(library, goEdits())
	if err != nil {
		return fmt.Errorf("%w\nAdapt %s to %s, or set GOTOOLCHAIN to the Makefile's REPLAY_GO", err, editsFile, runtime.Version())
	}
	for name, text := range goAdditions {
		files[filepath.Join(library, name)] = text
	}
	own, err := applyEdits(".", stintEdits)
	if err != nil {
		return fmt.Errorf("%w\nAdapt %s", err, editsFile)
	}
	maps.Copy(files, own)
	return writeOverlay(dir, files)
}

// edit replaces a text that occurs an exact number of times in a file.
type edit struct {
	file     string
	old, new string
	count    int
}

func replace(file, old, new string) edit { return edit{file, old, new, 1} }

// insertAfter adds code on the same line, so that stack traces match the original file.
func insertAfter(file, anchor, code string) edit { return replace(file, anchor, anchor+" "+code+";") }

// applyEdits returns the edited text of files below root, by their paths.
func applyEdits(root string, edits []edit) (map[string]string, error) {
	files := map[string]string{}
	for _, e := range edits {
		path := filepath.Join(root, e.file)
		if _, read := files[path]; !read {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("an edit does not fit: %w", err)
			}
			files[path] = string(text)
		}
		if found := strings.Count(files[path], e.old); found != e.count {
			return nil, fmt.Errorf("an edit does not fit: %s has %q %d times, not %d", path, e.old, found, e.count)
		}
		files[path] = strings.ReplaceAll(files[path], e.old, e.new)
	}
	return files, nil
}

func writeOverlay(dir string, files map[string]string) error {
	copies := map[string]string{}
	for path, text := range files {
		copies[path] = filepath.Join(dir, strings.ReplaceAll(path, "/", "_"))
		if err := os.WriteFile(copies[path], []byte(text), 0o600); err != nil {
			return err
		}
	}
	index, err := json.Marshal(struct{ Replace map[string]string }{copies})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "overlay.json"), index, 0o600)
}
