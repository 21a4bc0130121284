//go:build integration && unix && !race

package e2e

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestEmbeddingGuide runs the guide's program, which must deny the 21st request although it was restarted in between.
func TestEmbeddingGuide(t *testing.T) {
	dir, api := t.TempDir(), testnet.Addr(t)
	program := filepath.Join(dir, "api")
	text := strings.ReplaceAll(blocks(t, "docs/guides/embedding.md")[0][2], "127.0.0.1:8000", api)
	if err := os.WriteFile(program+".go", []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	// Imports are those of this module, in whose folder it is built.
	if out, err := exec.Command("go", "build", "-o", program, program+".go").CombinedOutput(); err != nil {
		t.Fatalf("the program: %v\n%s", err, out)
	}
	for _, run := range []struct{ requests, status int }{{20, http.StatusOK}, {1, http.StatusTooManyRequests}} {
		p := harness.Launch(t, harness.Command{Program: program, Dir: dir})
		testnet.Eventually(t, "the program listens", func() bool {
			c, err := net.Dial("tcp", api)
			if err == nil {
				c.Close()
			}
			return err == nil
		})
		for range run.requests {
			reply, err := http.Get("http://" + api)
			if err != nil {
				t.Fatal(err)
			}
			reply.Body.Close()
			if reply.StatusCode != run.status {
				t.Fatalf("the status is %s, want %d; the program says\n%s", reply.Status, run.status, p.Log())
			}
		}
		p.Stop()
	}
}
