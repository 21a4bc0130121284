//go:build unix

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// parallelSkipLog is output of go test -v in which another test logs between a skip's message and its result.
const parallelSkipLog = `=== RUN   TestDisk
=== RUN   TestDisk/wal
=== PAUSE TestDisk/wal
=== RUN   TestDisk/bolt
=== PAUSE TestDisk/bolt
=== CONT  TestDisk/wal
    disk_test.go:9: mounting
=== CONT  TestDisk/bolt
=== NAME  TestDisk/wal
    disk_test.go:11: needs root
=== NAME  TestDisk/bolt
    disk_test.go:9: mounting
--- PASS: TestDisk (0.00s)
    --- SKIP: TestDisk/wal (0.00s)
    --- PASS: TestDisk/bolt (0.01s)
`

// TestCountFailsOnUnlistedSkips runs .ci/count, which gives the verdict of CI, with lists of its own.
func TestCountFailsOnUnlistedSkips(t *testing.T) {
	const unlisted = "UNLISTED SKIP in disk.log: TestDisk/wal: needs root\n"
	const oneSkip = "2 passed, 0 failed, 1 skipped"
	const usage = "usage: .ci/count [--failed-steps N] LOG…"
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "lib"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFile := func(t *testing.T, name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writeFile(t, "count", read(t, ".ci/count"))
	writeFile(t, "disk.log", parallelSkipLog)
	writeFile(t, "namesake.log", "=== RUN   TestDisk/wal\n    --- SKIP: TestDisk/wal (0.00s)\n")
	writeFile(t, "pass.log", "\xff\n--- PASS: Guide/logins")
	writeFile(t, "fail.log", "--- FAIL: TestA (0.00s)\n    --- FAIL: TestA/b (0.00s)\n")
	writeFile(t, "script.log", "no newline--- SKIP: Packages/a test: needs Flask\n")
	writeFile(t, "quiet.log", "ok  \tpersist\t0.1s\n")

	for name, c := range map[string]struct {
		args, allowed   string
		code            int
		shows, lastLine string
	}{
		"passes":                  {args: "--failed-steps 0 pass.log pass.log", lastLine: "2 passed, 0 failed, 0 skipped"},
		"failed tests":            {args: "pass.log fail.log", code: 1, lastLine: "1 passed, 2 failed, 0 skipped"},
		"failed tests of a step":  {args: "--failed-steps 1 pass.log fail.log", code: 1, lastLine: "1 passed, 2 failed, 0 skipped"},
		"failed step":             {args: "--failed-steps 1 pass.log", code: 1, lastLine: "1 passed, 1 failed, 0 skipped"},
		"listed skip":             {args: "disk.log", allowed: "# a list\n\nTestDisk/wal: needs root\n", lastLine: oneSkip},
		"unlisted skip":           {args: "disk.log", code: 1, shows: unlisted, lastLine: oneSkip},
		"listed without a reason": {args: "disk.log", allowed: "TestDisk/wal", code: 1, shows: unlisted, lastLine: oneSkip},
		"another reason":          {args: "disk.log", allowed: "TestDisk/wal: is slow", code: 1, shows: unlisted, lastLine: oneSkip},
		"listed parent":           {args: "disk.log", allowed: "TestDisk: needs root", code: 1, shows: unlisted, lastLine: oneSkip},
		"same name elsewhere":     {args: "disk.log namesake.log", allowed: "TestDisk/wal: needs root", code: 1, lastLine: "2 passed, 0 failed, 2 skipped"},
		"skip of a script":        {args: "pass.log script.log", code: 1, shows: ": Packages/a test: needs Flask\n", lastLine: "1 passed, 0 failed, 1 skipped"},
		"no tests":                {args: "quiet.log", code: 1, shows: "only with -v", lastLine: "0 passed, 0 failed, 0 skipped"},
		"missing log":             {args: "pass.log none.log", code: 2, lastLine: ".ci/count: cannot read none.log"},
		"no log":                  {code: 2, lastLine: usage},
		"no number":               {args: "--failed-steps pass.log", code: 2, lastLine: usage},
	} {
		t.Run(name, func(t *testing.T) {
			writeFile(t, "lib/allowed-skips", c.allowed)
			cmd := exec.CommandContext(t.Context(), "bash", strings.Fields("./count "+c.args)...)
			cmd.Dir = dir
			out, err := cmd.CombinedOutput()
			if code := cmd.ProcessState.ExitCode(); code != c.code {
				t.Errorf("exit code %d (%v), want %d", code, err, c.code)
			}
			if !strings.Contains(string(out), c.shows) {
				t.Errorf("the output lacks %q:\n%s", c.shows, out)
			}
			if !strings.HasSuffix("\n"+string(out), "\n"+c.lastLine+"\n") {
				t.Errorf("the last line is not %q:\n%s", c.lastLine, out)
			}
		})
	}
}
