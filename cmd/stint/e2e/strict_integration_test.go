//go:build integration && unix

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestAStateFileBecomesThatOfACluster starts a single node's folder with strict,
// backs that up while it runs, and begins anew from the backup.
func TestAStateFileBecomesThatOfACluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--dir", dir)
	spend(s.Dial(), "a", 10, 3)
	s.Stop()
	s = strict(t, dir)
	left(s.Dial(), "a", 10, 997)
	spend(s.Dial(), "a", 10, 2)
	backup := filepath.Join(t.TempDir(), "b.stint")
	run := func(succeeds bool, args ...string) string {
		t.Helper()
		code, stdout, stderr := tool(t, args...)
		if (code == 0) != succeeds {
			t.Fatalf("%q: exit code %d: %s%s", args, code, stdout, stderr)
		}
		return stdout + stderr
	}
	run(true, "backup", backup, "--from", s.Addr)
	spend(s.Dial(), "a", 10, 1) // after the backup
	if out := run(true, "inspect", backup); !strings.Contains(out, "keys              10") || !strings.Contains(out, "verified") {
		t.Errorf("inspect says %s", out)
	}
	run(false, "backup", backup, "--from", s.Addr) // a backup is never replaced
	s.Stop()
	fresh := t.TempDir()
	run(true, "restore", backup, "--dir", fresh)
	run(false, "restore", backup, "--dir", dir) // nor is a state
	left(strict(t, fresh).Dial(), "a", 10, 995)
	// A folder of the one kind is not started as the other.
	if out := run(false, "--addr", "127.0.0.1:0", "--dir", dir); !strings.Contains(out, "durability strict") {
		t.Errorf("the folder of a node is started with interval: %s", out)
	}
}

// TestTheAdminAddressTellsHowItIs asks over HTTP.
func TestTheAdminAddressTellsHowItIs(t *testing.T) {
	t.Parallel()
	s := strict(t, t.TempDir(), "--admin-addr", "127.0.0.1:0")
	url := ""
	testnet.Eventually(t, "the log tells the address", func() bool {
		_, after, ok := strings.Cut(s.Log(), " metrics and health\" url=")
		if ok {
			url, _, _ = strings.Cut(after, "\n")
			url = strings.TrimSpace(url)
		}
		return ok
	})
	get := func(path string) string {
		r, err := http.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusOK {
			t.Errorf("%s: %d, %v, %s", path, r.StatusCode, err, b)
		}
		return string(b)
	}
	get("readyz")
	if text := get("metrics"); !strings.Contains(text, `stint_raft_state{state="leader"} 1`) {
		t.Errorf("the metrics do not tell who leads: %.2000s", text)
	}
}

func TestAStrictNodeHasOneScriptCache(t *testing.T) {
	t.Parallel()
	const sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
	c := strict(t, t.TempDir()).Dial()
	c.Do("EVAL", "return 1", "0")
	if got := fmt.Sprint(c.Do("SCRIPT", "EXISTS", sha)); got != "[1]" {
		t.Errorf("SCRIPT EXISTS after EVAL: %s", got)
	}
	c.Do("SCRIPT", "FLUSH")
	if got := fmt.Sprint(c.Do("EVALSHA", sha, "0")); !strings.Contains(got, "NOSCRIPT") {
		t.Errorf("EVALSHA after SCRIPT FLUSH: %s", got)
	}
}
