//go:build integration && unix

package e2e

import (
	"os"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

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
