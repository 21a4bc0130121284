//go:build integration && !race

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// largeEnvoyFile writes 3.9 MiB of ordinary descriptors, which all have so many requests a minute.
func largeEnvoyFile(t *testing.T, requests int) (path string) {
	t.Helper()
	text := []byte("domain: d\ndescriptors:\n")
	for i := range 39_000 {
		text = fmt.Appendf(text, "  - key: user\n    value: customer-%d\n    rate_limit:\n      unit: minute\n      requests_per_unit: %d\n", i, requests)
	}
	path = filepath.Join(t.TempDir(), "envoy.yaml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLargeFilesFitUnderAMemoryCap(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startCapped := func() *Server { // one arena and small stacks, for a build with cgo
		const limits = `ulimit -c 0 && ulimit -s 256 && ulimit -d 307200 && GOMAXPROCS=2 MALLOC_ARENA_MAX=1 exec "$0" "$@"`
		s := launchBy(t, []string{"sh", "-c", limits}, "--dir", dir)
		s.awaitListening()
		return s
	}
	s := startCapped()
	run := func(mayLackMemory bool, args ...string) {
		t.Helper()
		code, stdout, stderr := tool(t, append(args, "--addr", s.Addr)...)
		listed := code == 0 && strings.Contains(stdout, "customer-38999")
		rejected := mayLackMemory && strings.Contains(stderr, "raise the memory cap")
		if !listed && !rejected {
			t.Fatalf("%v: exit code %d: %s\n%.2000s", args, code, stderr, s.Log())
		}
	}
	first, second := largeEnvoyFile(t, 100), largeEnvoyFile(t, 200)
	run(false, "apply", "--yes", first)
	run(false, "apply", "--yes", second)

	c, value := s.Dial(), strings.Repeat("x", 100_000)
	var reply any
	for i := 0; i < 4000 && !strings.Contains(fmt.Sprint(reply), "OOM "); i++ {
		reply = c.Do("SET", strconv.Itoa(i), value)
	}
	expectError(t, reply, "OOM ")
	run(true, "config", "rollback", "--yes")
	c.Do("SAVE")
	keys := c.Do("DBSIZE")
	s.Kill()

	s = startCapped()
	expect(t, s.Dial().Do("DBSIZE"), keys)
	run(true, "config", "diff")
}
