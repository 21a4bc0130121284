package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

type monotonicLog struct {
	LogStore
	is bool
}

func (l monotonicLog) IsMonotonic() bool { return l.is }

func TestRaftSeesWhetherTheLogIsMonotonic(t *testing.T) {
	for log, want := range map[LogStore]bool{monotonicLog{is: true}: true, monotonicLog{}: false, struct{ LogStore }{}: false} {
		m, ok := raft.LogStore(&watchedLog{LogStore: log}).(raft.MonotonicLogStore)
		if got := ok && m.IsMonotonic(); got != want {
			t.Errorf("%#v: %v", log, got)
		}
	}
}
