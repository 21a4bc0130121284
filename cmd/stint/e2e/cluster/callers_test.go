package cluster

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

func TestACallerIsResolvedThroughAFollower(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		const apiKey = "sk_live_X"
		hashed := fmt.Sprintf("q:header:X-Api-Key(sha256)=%x", sha256.Sum256([]byte(apiKey)))
		rules := filepath.Join(t.TempDir(), "limits.yaml")
		if err := os.WriteFile(rules, []byte("rules: [{name: keys, key: 'secret:X-Api-Key', policy: q}]"), 0o600); err != nil {
			t.Fatal(err)
		}
		c := b.startCluster(3, nil)
		c.clock(contract.Begin)
		c.must("POLICY", "SET", "q", "calendar-window", "1000", "month")
		follower := c.nodes.Without(c.nodes.AwaitLeader())[0]
		sh := b.shell(follower)
		sh.want(0, "", "apply", "--yes", rules)
		for _, n := range c.nodes {
			n.Must("CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "10000")
		}

		sh.want(0, "Granted 5 to "+hashed, "grant", "q:"+apiKey, "5", "--id", "a")
		for _, typed := range []string{"q:" + apiKey + "\r", "keys:" + apiKey, apiKey + " "} {
			sh.want(0, hashed+" is denied", "block", typed)
			sh.want(0, hashed+" passes", "unblock", hashed)
		}
		sh.want(0, "all 1,005 are left", "why", apiKey)
		follower.Must("LIMIT", "q", "acme")
		sh.want(0, "q:acme is denied", "block", "q:acme")
		for _, n := range c.nodes {
			if entries := fmt.Sprintf("%s", n.Must("SLOWLOG", "GET", "-1")); strings.Contains(entries, apiKey) {
				t.Errorf("the slow log of %s has the API key", n.Name)
			}
		}
	})
}
