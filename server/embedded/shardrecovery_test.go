package embedded

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// survivor is a node of a shard that lags from now on: a copy of a directory.
type survivor struct {
	cfg Config
	id  string
}

func lagBehind(t *testing.T, s *Server) (*Server, survivor) {
	left := survivor{s.cfg, s.group.Status().ServerID}
	left.cfg.Dir = testnet.TempDir(t)
	stopNode(t, s)
	if err := os.CopyFS(left.cfg.Dir, os.DirFS(s.cfg.Dir)); err != nil {
		t.Fatal(err)
	}
	return startReady(t, s.cfg), left
}

func stopNode(t *testing.T, s *Server) {
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func (s survivor) recover(t *testing.T) *Server {
	peers := fmt.Appendf(nil, `[{"id":%q,"address":%q}]`, s.id, s.cfg.Raft.Addr)
	if err := os.WriteFile(filepath.Join(s.cfg.Dir, "RECOVER-LOST-QUORUM.json"), peers, 0o600); err != nil {
		t.Fatal(err)
	}
	return startReady(t, s.cfg)
}

// firstDecision returns the reason of the first decision that a node gets for a key.
func firstDecision(t *testing.T, s *Server, key string) (reason string) {
	r := redisOf(t, s)
	testnet.Eventually(t, "a decision", func() bool {
		reply := said(t, r, "LIMIT fixed-window:1:1h "+key)
		reason = strings.TrimSuffix(reply[strings.LastIndexByte(reply, ' ')+1:], "]")
		return !strings.HasPrefix(reply, "error")
	})
	return reason
}

func TestTheLostNodesOfARecoveredShardAreNotFollowed(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		first, second := twoShards(t, sim, func(*Config) {})
		second, left := lagBehind(t, second)
		stopNode(t, second)
		left.cfg.Raft.Addr = sim.Addr()
		left.cfg.Raft.Join = []string{left.cfg.Raft.Addr}
		recovered := left.recover(t)
		firstDecision(t, first, keyOn(first, 2, "fixed-window:1:1h"))
		stopNode(t, recovered)
		startReady(t, second.cfg)
		testnet.Eventually(t, "they are refused", func() bool {
			return strings.Contains(first.group.Shards().Shards[1].Down, "lost in a quorum recovery")
		})
	})
}
