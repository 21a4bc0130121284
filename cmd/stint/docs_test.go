package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the generated documents instead of comparing them")

// root is the module's folder, seen from this package's tests.
const root = "../.."

func readRoot(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// generate compares the marked parts of a document with the texts of those names. With -update it writes them.
func generate(t *testing.T, path string, parts map[string]string) {
	t.Helper()
	doc := readRoot(t, path)
	want := regexp.MustCompile(`(?s)<!-- (\w+): written by make docs -->\n.*?<!-- end -->`).ReplaceAllStringFunc(doc, func(part string) string {
		begin, _, _ := strings.Cut(part, "\n")
		name := strings.Trim(strings.Fields(begin)[1], ":")
		text, isOurs := parts[name]
		if !isOurs { // another package writes it
			return part
		}
		delete(parts, name)
		return begin + "\n" + text + "<!-- end -->"
	})
	if len(parts) > 0 {
		t.Errorf("%s has no place for %v", path, slices.Collect(maps.Keys(parts)))
	}
	if *update {
		if err := os.WriteFile(filepath.Join(root, path), []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if doc != want {
		t.Errorf("%s is not current: run make docs", path)
	}
}

// TestConfigurationDocumentIsCurrent holds the tables in docs/reference/options.md to the options of the server.
// With -update it writes them.
func TestConfigurationDocumentIsCurrent(t *testing.T) {
	generate(t, "docs/reference/options.md", map[string]string{"options": optionTables()})
	for _, o := range newProgram(new(serveOptions)).Commands[0].Options {
		if o.Tag.Get("help") == "" || o.Tag.Get("group") == "" || (o.Tag.Get("placeholder") == "" && !o.IsSwitch()) {
			t.Errorf("--%s lacks a help, a group or a placeholder", o.Name)
		}
	}
}

// optionTables has a row for each option of the server, under its group.
func optionTables() string {
	var b strings.Builder
	cell := strings.NewReplacer("|", `\|`).Replace
	group := ""
	for _, o := range newProgram(new(serveOptions)).Commands[0].Options {
		if g := o.Tag.Get("group"); g != group {
			group = g
			fmt.Fprintf(&b, "\n### %s\n\n| option | default | meaning |\n| --- | --- | --- |\n", g)
		}
		def := "–"
		if text := o.Default; text != "" {
			def = "`" + text + "`"
		} else if o.IsSwitch() {
			def = "`false`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", cell(o.Usage()), def, cell(o.Tag.Get("help")))
	}
	return b.String() + "\n"
}

func TestExampleFileOfTheDocumentIsAccepted(t *testing.T) {
	_, rest, ok := strings.Cut(readRoot(t, "docs/operate/configuration.md"), "```yaml\n")
	if !ok {
		t.Fatal("docs/operate/configuration.md has no example")
	}
	text, _, _ := strings.Cut(rest, "```")
	if _, err := parse(t, nil, "--config", file(t, "s.yaml", text), "--requirepass-file", file(t, "password", "x")); err != nil {
		t.Error(err)
	}
}

// TestDependenciesDocumentIsCurrent holds docs/dependencies.md to the direct
// requirements of go.mod: each is listed with its version and a reason.
func TestDependenciesDocumentIsCurrent(t *testing.T) {
	out, err := exec.Command("go", "mod", "edit", "-json", filepath.Join(root, "go.mod")).Output()
	if err != nil {
		t.Fatal(err)
	}
	var mod struct {
		Require []struct {
			Path, Version string
			Indirect      bool
		}
	}
	if err := json.Unmarshal(out, &mod); err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	row := regexp.MustCompile("^\\| `([^`]+)` \\| [^|]+ \\| [^|]{20,} \\|$")
	s := bufio.NewScanner(strings.NewReader(readRoot(t, "docs/dependencies.md")))
	for s.Scan() {
		if m := row.FindStringSubmatch(s.Text()); m != nil {
			listed[m[1]] = true
		}
	}
	for _, r := range mod.Require {
		if r.Indirect {
			continue
		}
		if !listed[r.Path] {
			t.Errorf("docs/dependencies.md gives no reason for %s", r.Path)
		}
		delete(listed, r.Path)
	}
	for path := range listed {
		t.Errorf("docs/dependencies.md lists %s, which go.mod does not require directly", path)
	}
}

// TestMakeTargetsInTheDocumentsExist holds README and CONTRIBUTING to the
// Makefile.
func TestMakeTargetsInTheDocumentsExist(t *testing.T) {
	targets := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^([a-z][a-z-]*):.*## \S`).FindAllStringSubmatch(readRoot(t, "Makefile"), -1) {
		targets[m[1]] = true
	}
	if len(targets) < 8 {
		t.Fatalf("the Makefile has %d targets with a description, want at least 8", len(targets))
	}
	for _, name := range []string{"README.md", "CONTRIBUTING.md"} {
		found := regexp.MustCompile("(?m)(?:^|`)make ([a-z-]+)").FindAllStringSubmatch(readRoot(t, name), -1)
		if len(found) == 0 {
			t.Errorf("%s names no make target", name)
		}
		for _, m := range found {
			if !targets[m[1]] {
				t.Errorf("%s names make %s, which is no target with a description", name, m[1])
			}
		}
	}
}

// TestLocalLinksInTheDocumentsLead finds links to files and headings that are
// not there.
func TestLocalLinksInTheDocumentsLead(t *testing.T) {
	var docs []string
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "bench/*.md", "cluster/*.md", "cmd/stint/package/*.md", "cmd/stint/e2e/*.md", ".ci/*.md", "client/*/README.md", ".github/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(found), err)
		}
		docs = append(docs, found...)
	}
	link := regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	known := map[string][]string{}
	headings := func(path string) []string {
		if known[path] == nil {
			known[path] = anchors(prose(t, path))
		}
		return known[path]
	}
	for _, doc := range docs {
		for _, m := range link.FindAllStringSubmatch(prose(t, doc), -1) {
			target := filepath.Join(filepath.Dir(doc), m[1])
			if m[1] == "" {
				target = doc
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which is not there", filepath.Base(doc), m[1])
			} else if m[2] != "" && !slices.Contains(headings(target), m[2]) {
				t.Errorf("%s links to %s#%s, but there is no such heading", filepath.Base(doc), filepath.Base(target), m[2])
			}
		}
	}
}

// prose is a Markdown file without its fenced blocks.
func prose(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile("(?ms)^ *```.*?^ *```$").ReplaceAllString(string(data), "")
}

// anchors are the names by which GitHub links to the headings of a document.
func anchors(text string) []string {
	var names []string
	seen := map[string]int{}
	punctuation := regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ +(.*)$`).FindAllStringSubmatch(text, -1) {
		name := punctuation.ReplaceAllString(strings.ToLower(m[1]), "")
		name = strings.ReplaceAll(name, " ", "-")
		seen[name]++
		if seen[name] > 1 {
			name += "-" + strconv.Itoa(seen[name]-1)
		}
		names = append(names, name)
	}
	return names
}
