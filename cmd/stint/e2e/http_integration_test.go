//go:build integration && unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// TestDocumentedHTTP runs the requests of docs/reference/http.md whose responses it shows, 10 seconds after one another,
// as a reader types them.
func TestDocumentedHTTP(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_893_501_000, 0)
	rules := saveFirstYAML(t, "docs/reference/rules.md", "rules.yaml")
	s := start(t, "--http-addr", "127.0.0.1:0", "--rules", rules, "--enable-debug-command", "--debug-clock", fmt.Sprint(now.UnixNano()))
	addr := strings.TrimPrefix(s.HTTP(), "http://")
	all, compared := blocks(t, "docs/reference/http.md"), 0
	for line := range strings.Lines(all[0][2]) {
		expect(t, s.Dial().Do(strings.Fields(strings.TrimPrefix(line, "stint call "))...), "OK")
	}
	for i, b := range all[:len(all)-1] {
		if answer := all[i+1]; b[1] == "sh" && answer[1] == "text" {
			now = now.Add(10 * time.Second)
			expect(t, s.Dial().Do("DEBUG", "CLOCK", fmt.Sprint(now.UnixNano())), "OK")
			out, err := script(t, strings.ReplaceAll(b[2], "localhost:6380", addr), "0", harness.Environ()).CombinedOutput()
			if err != nil || !shows(answer[2], string(out)) {
				t.Errorf("the document shows\n%s\nbut it is\n%s, %v", answer[2], out, err)
			}
			compared++
		}
	}
	if compared != 5 {
		t.Errorf("%d responses were compared, want 5", compared)
	}
}

// saveFirstYAML saves the first YAML block of a document in a new directory, and returns the file's path.
func saveFirstYAML(t *testing.T, document, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../..", document))
	block := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(text)
	if block == nil {
		t.Fatalf("%s has no YAML: %v", document, err)
	}
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, block[1], 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestDocumentedRules runs stint check on the file at the top of docs/reference/rules.md.
func TestDocumentedRules(t *testing.T) {
	t.Parallel()
	const document = "docs/reference/rules.md"
	all := blocks(t, document)
	cmd := script(t, `stint() { "$BINARY" "$@"; }; `+all[0][2], "0", append(harness.Environ(), "BINARY="+harness.Binary(t)))
	cmd.Dir = filepath.Dir(saveFirstYAML(t, document, "rules.yaml"))
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != all[1][2] {
		t.Errorf("the document shows\n%s\nbut it is\n%s, %v", all[1][2], out, err)
	}
}

// TestDocumentedDescriptors sends the request of docs/reference/envoy.md to a server with the file at its top.
func TestDocumentedDescriptors(t *testing.T) {
	t.Parallel()
	const document = "docs/reference/envoy.md"
	s := start(t, "--http-addr", "127.0.0.1:0", "--envoy-rules", saveFirstYAML(t, document, "shop.yaml"))
	all := blocks(t, document)
	request := strings.ReplaceAll(all[1][2], "localhost:6380", strings.TrimPrefix(s.HTTP(), "http://"))
	if out, err := script(t, request, "0", harness.Environ()).CombinedOutput(); err != nil || !shows(all[2][2], string(out)) {
		t.Errorf("the document shows\n%s\nbut it is\n%s, %v", all[2][2], out, err)
	}
}
