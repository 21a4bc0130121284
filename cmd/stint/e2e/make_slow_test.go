//go:build slow && integration && unix && !race

package e2e

import (
	"syscall"
	"testing"
)

func TestMakeClusterStartsShards(t *testing.T) {
	dir := t.TempDir()
	for i, shards := range []string{"SHARDS=2", "SHARDS="} { // the second start finds them in the directory
		p := makeCluster(t, dir, shards)
		p.AwaitLog("2: up, slots 8192")
		if slots, _ := dial(t, "tcp", "127.0.0.1:31396").Do("CLUSTER", "SLOTS").([]any); len(slots) != 2 {
			t.Errorf("the Cluster port has the slots %v", slots)
		}
		expect(t, dial(t, "tcp", "127.0.0.1:28391").Do("INCR", "a"), int64(i+1))
		p.Signal(syscall.SIGINT)
		p.Wait()
	}
}
