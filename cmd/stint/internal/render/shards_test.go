package render

import (
	"strings"
	"testing"
	"testing/synctest"
)

func TestShardsAreListedWithTheirProblems(t *testing.T) {
	var out strings.Builder
	(&Printer{W: &out, Reach: " --addr h:1"}).Shards(Shards{
		{ID: 1, Self: true, Slots: 16000, Planned: 16384, Keys: 7, MemoryBytes: 1 << 20, MaxMemory: 4 << 20, Behind: true, Nodes: []ShardNode{
			{Name: "a", Role: "leader", ClientAddrs: []string{"h:1", "unix:/s"}}, {Name: "b", Role: "voter"},
		}},
		{ID: 3, Slots: 384, Keys: -1, Down: "no leader", Stalled: "it is down", Leaving: true, Nodes: []ShardNode{{Name: "c", Role: "voter"}}},
	})
	const want = `SHARD  STATE   SLOTS           KEYS  MEMORY              NODES
1      BEHIND  16000 -> 16384  7     1.0 MiB of 4.0 MiB  a h:1 (leader), b
3      DOWN    384 -> 0        ?     ?                   c
PROBLEM  Shard 1 is behind: it lacks a change of the policies, network overrides or scripts
PROBLEM  Shard 3 is down: no leader
PROBLEM  The slots of shard 3 do not move: it is down
A shard is being removed. To wait for that: stint shards remove 3 --addr h:1
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

func TestProgressRedrawsOnlyATerminal(t *testing.T) {
	for terminal, want := range map[bool]string{
		false: "1 of 100 slots moved (1 %)\nwaiting: full\n50 of 100 slots moved (50 %)\n",
		true: "\r[                              ] 1 of 100 slots moved (1 %)\r[                              ] 2 of 100 slots moved (2 %)\n" +
			"waiting: full\n\r[===============               ] 50 of 100 slots moved (50 %)\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			p := Progress{W: &out, Terminal: terminal}
			p.Show(1, 100, "")
			p.Show(2, 100, "")
			p.Show(50, 100, "full")
			p.End()
			if out.String() != want {
				t.Errorf("terminal %v: %q, want %q", terminal, &out, want)
			}
		})
	}
}
