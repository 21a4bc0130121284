//go:build integration && unix && !race

package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// startMake runs make at the root of the repository. It builds first, because no wait for the output
// should have to allow for a compiler with an empty cache.
func startMake(t *testing.T, env []string, args ...string) *harness.Process {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "make", "-C", "../../..", "build").CombinedOutput(); err != nil {
		t.Fatalf("make build: %v\n%s", err, out)
	}
	// It must not think that it runs within the make that has started the tests.
	env = append(env, "MAKEFLAGS=", "MFLAGS=", "MAKELEVEL=")
	return harness.Launch(t, harness.Command{Program: "make", Args: args, Env: env, Dir: "../../..", Group: true})
}

// makeCluster runs make cluster until it says how to try it. The script derives its ports from prefixes, so they cannot
// be reserved: they are 2839x, 2939x, 3039x and 3139x, below those that the kernel hands out.
func makeCluster(t *testing.T, dir string, args ...string) *harness.Process {
	t.Helper()
	p := startMake(t, nil, append([]string{"cluster", "CLUSTER_DIR=" + dir, "CLUSTER_PORT=2839", "RAFT_PORT=2939", "ADMIN_PORT=3039", "SLOTS_PORT=3139"}, args...)...)
	p.AwaitLog("forgets everything.\n")
	return p
}

// TestMakeClusterStartsThreeNodes does what README says, at other ports.
func TestMakeClusterStartsThreeNodes(t *testing.T) {
	p := makeCluster(t, t.TempDir(), "ARGS=--decision-timeout 1m")
	for i := range int64(3) {
		address := fmt.Sprint("127.0.0.1:2839", i+1)
		testnet.Eventually(t, "node "+address+" decides", func() bool {
			code, _, _ := tool(t, "status", "--addr", address)
			return code == 0
		})
		expect(t, dial(t, "tcp", address).Do("THROTTLE", "k", "10", "1/d").([]any)[2], 9-i)
	}
	// Its own advice must not spoil its end.
	_, advice, _ := strings.Cut(p.Log(), "To kill node 1:")
	advice, _, _ = strings.Cut(advice, "\n")
	if reply, err := exec.CommandContext(t.Context(), "sh", "-c", advice).CombinedOutput(); err != nil {
		t.Errorf("%s: %v %s", advice, err, reply)
	}
	p.Signal(syscall.SIGINT)
	p.Wait()
	if _, rest, _ := strings.Cut(p.Log(), "forgets everything.\n"); rest != "" {
		t.Errorf("make cluster says at its end:\n%s", rest)
	}
}
