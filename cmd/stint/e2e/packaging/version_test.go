//go:build unix

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/embedded"
)

// release is the constant in the source: the version without its commit.
var release, _, _ = strings.Cut(embedded.BuildVersion(), "+")

func TestEverythingHasOneVersion(t *testing.T) {
	minor := release[:strings.LastIndex(release, ".")]
	for path, want := range map[string]string{
		"cmd/stint/package/helm/Chart.yaml":   "\nversion: " + release + "\n",
		"client/python/src/stint/__init__.py": "\n__version__ = \"" + release + "\"\n",
		"client/node/package.json":            "\n  \"version\": \"" + release + "\",\n",
		"client/node/package-lock.json":       "\n  \"version\": \"" + release + "\",\n",
		"docs/reference/compatibility.md":     "--- |\n| " + minor + " | the tag `v" + release + "` |",
	} {
		if !strings.Contains(read(t, path), want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

// TestOnlyTheTagGivesAPlainVersion runs the scripts of a release in a repository of their own.
func TestOnlyTheTagGivesAPlainVersion(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{"cmd/stint/package/version.sh", "cmd/stint/package/release.sh", "server/embedded/version.go"} {
		to := filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(to, []byte(read(t, path)), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	sh := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "GIT_CONFIG_NOSYSTEM=1"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	version := func(when, want string) {
		t.Helper()
		if got := sh("cmd/stint/package/version.sh"); got != want {
			t.Errorf("%s, the version is %q, want %q", when, got, want)
		}
	}
	version("outside a clone", release)

	sh("git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm first; git tag v99.0.0")
	untagged := release + "+" + sh("git rev-parse HEAD")[:7]
	version("at another tag", untagged)
	if out := sh("! cmd/stint/package/release.sh publish v99.0.0"); !strings.Contains(out, "but this tree is "+untagged) {
		t.Errorf("publishing another tag says %q", out)
	}

	sh("git tag v" + release)
	version("at the tag", release)
	sh("mkdir -p .git/info; echo CHANGELOG.md >.git/info/exclude")
	for _, heading := range []string{"## 0.0.1", "## " + release + " (unreleased)"} {
		if out := sh("echo '" + heading + "' >CHANGELOG.md; ! cmd/stint/package/release.sh publish v" + release); !strings.Contains(out, heading) {
			t.Errorf("publishing with the notes of %q says %q", heading, out)
		}
	}
	sh("touch new.go")
	version("with a new file", untagged+".dirty")
}

func TestTheManualNamesThePinnedGoReleaser(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), filepath.Join(root, "cmd/stint/package/release.sh"), "goreleaser-version").Output()
	if want := "goreleaser/v2@v" + string(out); err != nil || !strings.Contains(read(t, "docs/start/install.md"), want) {
		t.Errorf("docs/start/install.md lacks %q (%v)", want, err)
	}
}
