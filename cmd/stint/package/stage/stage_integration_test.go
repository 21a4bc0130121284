//go:build integration

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestWhatIsStaged(t *testing.T) {
	dir := t.TempDir()
	enterClone(t)
	if err := stageRelease(dir, "v1.2.3", []string{"linux/amd64"}); err != nil {
		t.Fatal(err)
	}
	for name, wants := range map[string][]string{
		"archive/LICENSE":                                 {"MIT"},
		"archive/CHANGELOG.md":                            nil,
		"archive/docs/alerts.yaml":                        nil,
		"archive/docs/gateways/nginx.conf":                nil,
		"archive/docs/operate/deploy.md":                  nil,
		"archive/package/stint.yaml":                      nil,
		"archive/package/stint.service":                   nil,
		"archive/package/sysusers.conf":                   nil,
		"archive/package/password.conf":                   nil,
		"archive/package/helm/templates/statefulset.yaml": nil,
		"archive/THIRD-PARTY-LICENSES":                    {"Go runtime", "github.com/tidwall/redcon v", "go.etcd.io/bbolt v", "go.yaml.in/yaml/v3 v", "golang.org/x/sys v"},
		"notes.md":                                        nil,
		"Containerfile":                                   {"COPY stint /out/stint\n", "COPY --from=build /out/stint ", "\nUSER ", "\nENTRYPOINT "},
	} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if len(data) == 0 {
			t.Errorf("%s is missing or empty: %v", name, err)
		}
		for _, want := range wants {
			if !bytes.Contains(data, []byte(want)) {
				t.Errorf("%s lacks %q", name, want)
			}
		}
	}
}
