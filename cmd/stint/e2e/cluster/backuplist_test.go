//go:build unix

package cluster

import (
	"strings"
	"testing"
)

func TestABackupSkipsNodesThatAreDownOrCutOff(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		c := b.startShards([]int{3, 3}, nil)
		first, second := c.shard(1).nodes, c.shard(2).nodes
		first[0].Must("SET", "k", "1")
		down, cutOff := second[0], first[0]
		down.Kill()
		b.Isolate(cutOff.Name, c.nodes.Names()...)
		first.AwaitLeader(cutOff)
		second.AwaitLeader(down)
		list := strings.Join([]string{down.Addr(), cutOff.Addr(), first[1].Addr()}, ",")
		var code int
		var messages string
		b.Eventually("the backup succeeds", func() bool { // the first shard has to learn the new leader of the second
			code, _, messages = b.shell(down).run("backup", "-", "--from", list)
			return code == 0
		})
		for _, want := range []string{"skipped " + down.Addr(), "skipped " + cutOff.Addr() + " (", "copied the state of 2 shards", "1 keys"} {
			if !strings.Contains(messages, want) {
				t.Errorf("%q is missing in\n%s", want, messages)
			}
		}
	})
}
