package check

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAForeignFormatIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"port 6390\nmaxmemory 256mb\n":             "redis.conf",
		"bind ::1\nuser app on >secret\n":          "redis.conf",
		"requirepass secret\n":                     "--addr",
		"port 26379\nsentinel monitor m h 1 2\n":   "sentinel.conf",
		"REDIS0011\xfa":                            "RDB",
		"-----BEGIN CERTIFICATE-----\n":            "PEM",
		"user www-data;\nworker_processes auto;\n": "nginx",
		"frontend web\n  bind :80\n":               "HAProxy",
		"static_resources:\n  listeners: []\n":     "Envoy",
		"apiVersion: v1\nkind: ConfigMap\n":        "Kubernetes",
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := detectFileKind(path, map[string]bool{"addr": true}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v, want an error that names %s", text, err, want)
		}
	}
}
