package rules

import (
	"os"
	"strings"
	"testing"
)

// exampleOf is the first YAML of a document.
func exampleOf(t *testing.T, document string) []byte {
	t.Helper()
	doc, err := os.ReadFile("../../docs/" + document)
	if err != nil {
		t.Fatal(err)
	}
	_, after, found := strings.Cut(string(doc), "```yaml\n")
	text, _, closed := strings.Cut(after, "```")
	if !found || !closed {
		t.Fatal("there is no example")
	}
	return []byte(text)
}

func TestTheDocumentedFilesAreAccepted(t *testing.T) {
	f, err := ParsePolicies("docs/reference/policies.md", exampleOf(t, "reference/policies.md"))
	if err != nil || len(f.All) < 3 {
		t.Errorf("%v, %+v", err, f)
	}
	if e, err := parseEnvoy(string(exampleOf(t, "reference/envoy.md"))); err != nil || !e.Has([]byte("shop")) {
		t.Errorf("docs/reference/envoy.md: %v", err)
	}
	doc, err := os.ReadFile("../../docs/reference/rules.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, after := range strings.Split(string(doc), "```yaml\nrules:")[1:] {
		text, _, _ := strings.Cut(after, "```")
		if _, f, err := decodeRequests("docs/reference/rules.md", []byte("rules:"+text), nil); err != nil || len(f.warnings) > 0 {
			t.Errorf("%s: %v, %v", text, err, f)
		}
	}
	all, err := parseRequests("docs/reference/rules.md", exampleOf(t, "reference/rules.md"))
	if err != nil || len(all) < 2 {
		t.Errorf("%v, %+v", err, all)
	}
}
