//go:build integration && unix

package e2e

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestDocumentedOnCallCommands runs every sh block of docs/operate/on-call.md against one server.
func TestDocumentedOnCallCommands(t *testing.T) {
	t.Parallel()
	_, port, _ := net.SplitHostPort(start(t).Addr)
	env := append(harness.Environ(), "STINT_TIMEOUT=1m", pathToServer(t))
	ran, compared := runBlocks(t, blocks(t, "docs/operate/on-call.md"), shows, func(text string) string {
		out, err := script(t, text, port, env).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", text, err, out)
		}
		return string(out)
	})
	if ran < 2 || compared < 1 {
		t.Errorf("%d blocks were run and %d compared", ran, compared)
	}
}

// TestDocumentedAlertsAreFields looks up the fields of INFO to which the alerts send an operator.
func TestDocumentedAlertsAreFields(t *testing.T) {
	t.Parallel()
	info, ok := start(t).Dial().Do("INFO").(string)
	if !ok {
		t.Fatal("INFO replies no text")
	}
	fields := regexp.MustCompile(`([a-z_]+) in INFO`).FindAllStringSubmatch(document(t, "docs/alerts.yaml"), -1)
	if len(fields) == 0 {
		t.Error("no alert names a field")
	}
	for _, f := range fields {
		if !strings.Contains(info, "\n"+f[1]+":") {
			t.Errorf("INFO has no %s", f[1])
		}
	}
}

// TestDocumentedLogLinesAreLogged looks for the text of each documented line
// in the sources of the server, at the level that the document says.
func TestDocumentedLogLinesAreLogged(t *testing.T) {
	var sources strings.Builder
	for _, folder := range []string{"cmd", "server", "persist"} {
		err := filepath.WalkDir(filepath.Join("../../..", folder), func(path string, e fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			data, err := os.ReadFile(path)
			sources.Write(data)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	lines := regexp.MustCompile("(?m)^\\| (ERROR|WARN|INFO) `([^`]+)` \\|").FindAllStringSubmatch(document(t, "docs/reference/logs.md"), -1)
	if len(lines) < 12 {
		t.Errorf("%d lines are in the table, want at least 12", len(lines))
	}
	method := map[string]string{"ERROR": "Error", "WARN": "Warn", "INFO": "Info", "DEBUG": "Debug"}
	function := regexp.MustCompile(`(\w+)$`)
	for _, l := range lines {
		before, _, found := strings.Cut(sources.String(), `("`+l[2])
		call := function.FindStringSubmatch(before[strings.LastIndexByte(before, '\n')+1:])
		if !found || call == nil {
			t.Errorf("nothing logs %q", l[2])
			continue
		}
		for level, name := range method { // a function of any other name logs for its caller
			if call[1] == name && level != l[1] {
				t.Errorf("%q is logged at level %s, the document says %s", l[2], level, l[1])
			}
		}
	}
}

// document is the text of a document of the repository.
func document(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../../..", path))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
