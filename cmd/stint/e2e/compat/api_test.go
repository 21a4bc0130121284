//go:build compat && unix

package compat

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"

func exportAPI(source, to string, env []string) error {
	_, err := tool(source, env, "go", "run", apidiff, "-m", "-w", to, module)
	return err
}

// inGoAPI matches apidiff's lines about the three packages of the API, and about the types of other packages whose
// fields and methods a program uses through them.
var inGoAPI = regexp.MustCompile(`^\./(client|client/httplimit|server/embedded)\.|` +
	`^\./server/answer\.(\(\*)?(Decision|Limit|Fields)\b|^\./client/borrow\.Stats\b`)

// announcedBreak is in the changelog. The function only panicked.
const announcedBreak = "./client/httplimit.Cookie: removed"

// TestGoAPI allows no other break of the newest release's Go API.
func TestGoAPI(t *testing.T) {
	t.Parallel()
	api := filepath.Join(t.TempDir(), "api")
	must(t, exportAPI(root, api, nil))
	report, err := tool(root, nil, "go", "run", apidiff, "-m", "-incompatible", filepath.Join(newest.dir, "api"), api)
	must(t, err)
	breaks := slices.DeleteFunc(matches(`(?m)^- (.+)`, report), func(change string) bool {
		return !inGoAPI.MatchString(change) || change == announcedBreak
	})
	if len(breaks) > 0 {
		t.Errorf("breaks of the Go API of %s:\n- %s", newest.name, strings.Join(breaks, "\n- "))
	}
}

// importable are the packages whose comment says that applications may import them.
var importable = []string{
	"client", "client/httplimit", "server/embedded",
	"engine", "engine/calendar", "engine/limit", "engine/policy", "engine/slot", "server/answer",
}

// TestGoExamples wants each importable package at its path, and runs the newest release's examples of them against
// the working tree.
func TestGoExamples(t *testing.T) {
	t.Parallel()
	grep := []string{"grep", "-l", "^func Example", newest.commit, "--"}
	for _, pkg := range importable {
		_, err := tool(root, nil, "go", "list", "-find", module+"/"+pkg)
		must(t, err)
		grep = append(grep, ":(glob)"+pkg+"/*_test.go")
	}
	files, err := tool(root, nil, "git", grep...)
	must(t, err)
	for file := range strings.FieldsSeq(files) {
		text, err := tool(root, nil, "git", "show", file)
		must(t, err)
		dir := t.TempDir()
		pkg := path.Dir(file)
		if _, err := tool(root, nil, "git", "cat-file", "-e", pkg+"/testdata"); err == nil {
			must(t, os.Mkdir(filepath.Join(dir, "testdata"), 0o755))
			must(t, extract(pkg+"/testdata", filepath.Join(dir, "testdata")))
		}
		example := filepath.Join(dir, "example_test.go")
		must(t, os.WriteFile(example, []byte(text), 0o600))
		out, err := tool(root, nil, "go", "test", "-vet=off", "-count=1", "-v", example)
		passed, withOutput := strings.Count(out, "--- PASS: Example"), strings.Count(text, "// Output:")
		if err != nil || passed != withOutput {
			t.Errorf("%d of the %d examples in %s pass: %v\n%s", passed, withOutput, file, err, out)
		}
	}
}

// TestGoProgramsOfTheManual compiles the Go programs of the newest release's manual against the working tree: the
// blocks that begin with a package clause. .ci/previous-manual runs the manual's code.
func TestGoProgramsOfTheManual(t *testing.T) {
	t.Parallel()
	manual, err := tool(root, nil, "git", "grep", "-h", "", newest.commit, "--", "README.md", "docs/*.md")
	must(t, err)
	programs := matches("(?ms)^```go\n(package .*?)^```$", manual)
	if len(programs) == 0 {
		t.Fatal("the manual has no Go program")
	}
	for _, program := range programs {
		file := filepath.Join(t.TempDir(), "main.go")
		must(t, os.WriteFile(file, []byte(program), 0o600))
		if _, err := tool(root, nil, "go", "list", "-export", file); err != nil { // compiles without linking
			t.Errorf("%v\n%s", err, program)
		}
	}
}
