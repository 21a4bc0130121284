package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The edits of Go are tried by make sim alone, so that a new Go cannot fail make test.
func TestTheEditsOfStintFit(t *testing.T) {
	if _, err := applyEdits("../../../../..", stintEdits); err != nil {
		t.Errorf("%v\nAdapt edits.go, or make sim will stop", err)
	}
}

func TestAnEditThatDoesNotFitWritesNoOverlay(t *testing.T) {
	first := goEdits()[0]
	for name, source := range map[string]string{"0 times": "package runtime", "2 times": first.old + first.old} {
		t.Run(name, func(t *testing.T) {
			goroot := t.TempDir()
			path := filepath.Join(goroot, "src", first.file)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(source), 0o600); err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			err := generate(goroot, dir)
			for _, want := range []string{path, first.old, name, "edits.go"} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("the error is %v, want %q in it", err, want)
				}
			}
			if written, _ := os.ReadDir(dir); len(written) > 0 {
				t.Errorf("it has written %v", written)
			}
		})
	}
}
