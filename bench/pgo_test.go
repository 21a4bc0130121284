package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/pprof/profile"
)

func TestTheProfileOfReleasesCoversTheHotPaths(t *testing.T) {
	data, err := os.ReadFile(filepath.Join("..", pgoFile))
	if err != nil {
		t.Fatal(err)
	}
	p, err := profile.ParseData(data)
	if err != nil {
		t.Fatal(err)
	}
	if err := requireSamples(p, pgoPaths...); err != nil {
		t.Errorf("%v; run make pgo", err)
	}
}
