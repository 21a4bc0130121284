package policyfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDeprecatedReadAndParse(t *testing.T) {
	path, data := filepath.Join(t.TempDir(), "p.yaml"), []byte("policies:\n  api:\n    token-bucket: {capacity: 20, rate: 100/m}\n")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Read(path)
	if err != nil || len(f.Policies) != 1 || f.Policies[0].Name != "api" || f.Hash == "" {
		t.Fatalf("Read: %+v, %v", f, err)
	}
	if parsed, err := Parse("p", data); err != nil || parsed.Hash != f.Hash {
		t.Errorf("Parse: %+v, %v", parsed, err)
	}
	if _, err := Parse("p", []byte("nope: 1")); err == nil || !strings.HasPrefix(err.Error(), "p:1:1") {
		t.Errorf("an unknown key: %v", err)
	}
}
