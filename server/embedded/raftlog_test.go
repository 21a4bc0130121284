package embedded

import (
	"strings"
	"testing"
)

func TestRaftLogOptionIsChecked(t *testing.T) {
	for want, c := range map[string]Config{
		"want bolt or wal":     {Durability: DurabilityStrict, Raft: Raft{Log: "WAL"}},
		"there is no Raft log": {Raft: Raft{Log: "wal"}},
	} {
		c.Dir = t.TempDir()
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}
