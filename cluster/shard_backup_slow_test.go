//go:build slow

package cluster

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

func TestSnapshotsStayOpenAsLongAsTheirBackup(t *testing.T) {
	inBackupSim(t, func(t *testing.T, s *backupSim) {
		testnet.Eventually(t, "the slots move", s.rebalance)
		r, leader := s.open(0), s.second()
		if err := s.node(leader).raft.LeadershipTransfer().Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(shard.ExportIdle + time.Second)
		s.finish(r)
		if s.second() == leader || s.openExports() != 0 {
			t.Errorf("node %d leads after node %d, and %d snapshots stay open", s.second(), leader, s.openExports())
		}

		r = s.open(0)
		defer r.Close()
		s.link(0, s.second(), false)
		time.Sleep(shard.ExportIdle + time.Second)
		if n := s.openExports(); n != 1 {
			t.Errorf("%d snapshots are open, want only that of the node that reads", n)
		}
		s.connect(0)
		if _, err := io.ReadAll(r); !strings.Contains(fmt.Sprint(err), "take the backup again") {
			t.Errorf("a snapshot that was closed: %v", err)
		}
	})
}
