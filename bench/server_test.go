package main

import (
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A small repository stands in for this one: the test may run where that has no
// history.
func TestServerOfACommitIsBuilt(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		return // where there is no git there is nothing to compare with
	}
	log.SetOutput(t.Output()) // it quotes a build that fails, as it should
	t.Cleanup(func() { log.SetOutput(os.Stderr) })
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write := func(path, text string) {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module example.org/stint\n\ngo 1.26.0\n")
	write("cmd/stint/main.go", "package main\n\nfunc main() { println(\"old\") }\n")
	for _, args := range [][]string{
		{"init", "--quiet"}, {"add", "."}, {"-c", "user.name=t", "-c", "user.email=t@example.org", "commit", "--quiet", "-m", "old"},
	} {
		if said, err := exec.Command("git", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", args, said)
		}
	}
	write("cmd/stint/main.go", "package main\n\nfunc main() { println(\"new\") }\n")
	for ref, want := range map[string]string{"HEAD": "old\n", "": "new\n"} {
		p, err := build(t.Context(), t.TempDir(), ref)
		if err != nil {
			t.Fatal(err)
		}
		if said, err := exec.Command(p.binary).CombinedOutput(); err != nil || string(said) != want {
			t.Errorf("the server of %q says %q, %v", ref, said, err)
		}
	}
	for _, ref := range []string{"--force", "no-such"} {
		if _, err := build(t.Context(), t.TempDir(), ref); err == nil {
			t.Errorf("ref %q was accepted", ref)
		}
	}
}

func TestServerThatDoesNotStartIsAnErrorWithItsWords(t *testing.T) {
	_, err := startProcess(t.Context(), t.TempDir(), "127.0.0.1:1", []string{"sh", "-c", "echo no mood today; exit 3"})
	if err == nil || !strings.Contains(err.Error(), "no mood today") {
		t.Fatal(err)
	}
}
