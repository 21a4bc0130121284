package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPeerAndItsToolAreFound(t *testing.T) {
	dir, path := t.TempDir(), t.TempDir()
	t.Setenv("PATH", path)
	server := filepath.Join(dir, "valkey-server")
	install := func(file string) {
		if err := os.WriteFile(file, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{"-peer PATH", "neither valkey-benchmark nor"} {
		if _, err := findPeer(server); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
		install(server)
	}
	// Each is preferred to those before it.
	for _, tool := range []string{path + "/redis-benchmark", path + "/valkey-benchmark", dir + "/redis-benchmark", dir + "/valkey-benchmark"} {
		install(tool)
		if p, err := findPeer(server); err != nil || p.benchmark != tool {
			t.Errorf("%+v, %v, want %s", p, err, tool)
		}
	}
}
