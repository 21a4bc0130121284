//go:build integration && unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// TestDocumentedLimitTests runs the script of docs/operate/configuration.md#testing-your-limits-in-your-own-ci.
// The test case runs twice on one server, as in a user's suite, and must fail if the burst or the rate is wrong.
func TestDocumentedLimitTests(t *testing.T) {
	t.Parallel()
	const page = "docs/operate/configuration.md"
	policies := regexp.MustCompile("# policies.yaml[^`]*").FindString(document(t, page))
	all := blocks(t, page)
	setup := all[0][2]
	testCase := all[1][2]
	for bucket, wantPass := range map[string]bool{
		"capacity: 50, rate: 100/m": true,
		"capacity: 51, rate: 100/m": false,
		"capacity: 49, rate: 100/m": false,
		"capacity: 50, rate: 99/m":  false,
	} {
		cmd := script(t, setup+testCase+testCase, "0", append(harness.Environ(), "STINT_ADDR="+testnet.Addr(t), pathToServer(t)))
		cmd.Dir = t.TempDir()
		edited := strings.Replace(policies, "capacity: 50, rate: 100/m", bucket, 1)
		if err := os.WriteFile(filepath.Join(cmd.Dir, "policies.yaml"), []byte(edited), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := cmd.CombinedOutput()
		if passed := err == nil; passed != wantPass {
			t.Errorf("with %s, the script passed: %v, want %v\n%s", bucket, passed, wantPass, out)
		}
	}
}

// TestDocumentedDebugReset checks what docs/reference/commands.md#testing says of the clock and of DEBUG RESET.
func TestDocumentedDebugReset(t *testing.T) {
	t.Parallel()
	policies := saveFirstYAML(t, "docs/reference/policies.md", "policies.yaml")
	rules := saveFirstYAML(t, "docs/reference/rules.md", "rules.yaml")
	c := start(t, "--durability", "none", "--enable-debug-command", "--debug-clock", "2000",
		"--http-addr", "127.0.0.1:0", "--policies", policies, "--rules", rules).Dial()
	expect(t, c.Do("POLICY", "SET", "extra", "1", "1/h"), "OK")
	spend(c, "key", 1, 1)
	expect(t, c.Do("DEBUG", "CLOCK", "1000"), "OK")
	expect(t, c.Do("DEBUG", "STAMP"), int64(2000))

	expect(t, c.Do("DEBUG", "RESET"), "OK")
	expect(t, c.Do("DEBUG", "STAMP"), int64(1000))
	expect(t, c.Do("POLICY", "GET", "extra"), nil)

	// The limits of the files must be back before the reply, or a user's next check would race with their return.
	for range 200 {
		expect(t, c.Do("DEBUG", "RESET"), "OK")
		for _, policy := range []string{"api", "@login"} {
			reply := c.Do("LIMIT", policy, "alice")
			if _, decided := reply.([]any); !decided {
				t.Fatalf("after the reset, a check under %s replies %v", policy, reply)
			}
		}
	}
}

func TestTheServerExitsWithItsInputOnlyIfAsked(t *testing.T) {
	t.Parallel()
	unasked := start(t, "--durability", "none") // its input is /dev/null
	input, parent, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	args := []string{"--addr", "127.0.0.1:0", "--durability", "none", "--exit-with-stdin"}
	asked := &Server{t: t, Process: harness.Launch(t, harness.Command{Args: args, Stdin: input})}
	asked.awaitListening()
	expect(t, asked.Dial().Do("PING"), "PONG")
	parent.Close()
	if code := asked.Wait(); code != 0 {
		t.Errorf("the exit code is %d:\n%s", code, asked.Log())
	}
	expect(t, unasked.Dial().Do("PING"), "PONG")
}
