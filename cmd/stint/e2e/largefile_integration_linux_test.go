//go:build integration && !race

package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// largeDescriptors is how many ordinary descriptors make a file of 3.9 MiB.
const largeDescriptors = 39_000

// applyLarge returns the command that applies such a file, in which all limits have so many requests a minute.
func applyLarge(requests int) []string {
	text := []byte("domain: d\ndescriptors:\n")
	for i := range largeDescriptors {
		text = fmt.Appendf(text, "  - key: user\n    value: customer-%d\n    rate_limit:\n      unit: minute\n      requests_per_unit: %d\n", i, requests)
	}
	args := []string{"REVISION", "APPLY", "CONFIRM", "FILE", "envoy-rules", "envoy.yaml", ""}
	for part := range slices.Chunk(text, 1<<20) { // as stint apply sends it
		args = append(args, "MORE", string(part))
	}
	return args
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
		reply := s.Dial().Do(args...)
		fields, _ := reply.([]any)
		listed := slices.ContainsFunc(fields, func(field any) bool {
			changes, _ := field.([]any)
			return len(changes) >= largeDescriptors
		})
		rejected := !listed && mayLackMemory && strings.Contains(fmt.Sprint(reply), "raise the memory cap")
		if !listed && !rejected {
			t.Fatalf("%v: %.300v", args[:2], reply)
		}
	}
	run(false, applyLarge(100)...)
	run(false, applyLarge(200)...)

	c, value := s.Dial(), strings.Repeat("x", 100_000)
	var reply any
	for i := 0; i < 4000 && !strings.Contains(fmt.Sprint(reply), "OOM "); i++ {
		reply = c.Do("SET", strconv.Itoa(i), value)
	}
	expectError(t, reply, "OOM ")
	run(true, "REVISION", "ROLLBACK", "CONFIRM")
	c.Do("SAVE")
	keys := c.Do("DBSIZE")
	s.Kill()

	s = startCapped()
	expect(t, s.Dial().Do("DBSIZE"), keys)
	run(true, "REVISION", "DIFF")
}
