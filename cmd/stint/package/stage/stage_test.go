package main

import (
	"bytes"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// root is the repository, seen from this package's tests.
const root = "../../../.."

// enterClone moves to the root and shows it to git as an empty repository, because the sources may have come without .git.
func enterClone(t *testing.T) {
	t.Helper()
	t.Chdir(root)
	t.Setenv("GIT_DIR", t.TempDir())
	t.Setenv("GIT_WORK_TREE", ".")
	if out, err := exec.CommandContext(t.Context(), "git", "init", "--quiet").CombinedOutput(); err != nil {
		t.Fatalf("git init: %v\n%s", err, out)
	}
}

func TestNotesAreTheFirstSectionWithAbsoluteLinks(t *testing.T) {
	t.Chdir(root)
	got := string(extractReleaseNotes("# Changelog\n\nIntro.\n\n## 1.2.3\n\nA [manual](docs/README.md#start).\n\n## 1.2.2\n\nOlder.\n", "v1.2.3"))
	if want := "\nA [manual](" + repository + "v1.2.3/docs/README.md#start).\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestAModuleWithoutALicenceIsNotPacked makes a folder like a module's.
func TestAModuleWithoutALicenceIsNotPacked(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"license.go", "README.md", "licences.txt.bak"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("no"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if err := appendLicences(&b, "m v1", dir); err == nil || !strings.Contains(err.Error(), "m v1") || b.Len() > 0 {
		t.Errorf("%v, %q", err, b.String())
	}
	for _, name := range []string{"LICENSE", "Licence.txt", "COPYING", "NOTICE-x"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("terms of "+name+"\r\nand so on\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := appendLicences(&b, "m v1", dir); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"m v1 (LICENSE)", "terms of LICENSE\nand so on\n", "m v1 (Licence.txt)", "terms of COPYING", "terms of NOTICE-x"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
	if strings.Contains(b.String(), "no\n") {
		t.Errorf("a file that is no licence is among them:\n%s", b.String())
	}
}

// TestEveryLinkInAnArchiveLeads finds relative links to what is not packed.
func TestEveryLinkInAnArchiveLeads(t *testing.T) {
	enterClone(t)
	all, err := collectArchiveFiles("v1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	if readme := all["README.md"]; len(readme) == 0 || bytes.Contains(readme, []byte("make ")) {
		t.Error("the archive's README is missing, or tells its reader to run make without a Makefile")
	}
	fenced := regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	within, elsewhere := 0, 0
	for name, data := range all {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, m := range regexp.MustCompile(`\]\(([^)#]+)`).FindAllStringSubmatch(fenced.ReplaceAllString(string(data), ""), -1) {
			switch {
			case strings.HasPrefix(m[1], repository+"v1.2.3/"):
				elsewhere++
				if _, err := os.Stat(strings.TrimPrefix(m[1], repository+"v1.2.3/")); err != nil {
					t.Errorf("%s links to %s, which the repository does not have", name, m[1])
				}
			case strings.Contains(m[1], ":"):
			default:
				within++
				if all[path.Join(path.Dir(name), m[1])] == nil {
					t.Errorf("%s links to %s, which is not in the archive", name, m[1])
				}
			}
		}
	}
	if within < 40 || elsewhere < 3 {
		t.Errorf("%d links within the archive and %d to the repository: the test sees too little", within, elsewhere)
	}
}
