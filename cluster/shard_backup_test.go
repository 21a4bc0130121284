package cluster

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// slowSnapshots calls a function, once, when the next snapshot has been frozen. It also counts open snapshots.
type slowSnapshots struct {
	raft.SnapshotStore
	hook *atomic.Pointer[func()]
	open *atomic.Int32
}

func (s slowSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if f := s.hook.Swap(nil); f != nil {
		(*f)()
	}
	return s.SnapshotStore.Create(v, index, term, c, cIndex, t)
}

func (s slowSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	s.open.Add(1)
	return meta, countedSnapshot{r, s.open}, nil
}

type countedSnapshot struct {
	io.ReadCloser
	open *atomic.Int32
}

func (s countedSnapshot) Close() error {
	s.open.Add(-1)
	return s.ReadCloser.Close()
}

// backupSim has shard 1, which is node 0 and has all slots, and shard 2, which is nodes 1 and 2.
type backupSim struct {
	*sim
	hooks   [3]atomic.Pointer[func()]
	exports atomic.Int32 // snapshots that are open on any node
}

const backupKeys = 20

// inTwoClusters runs f while node 0 is one cluster, and nodes 1 and 2 are another.
func inTwoClusters(t *testing.T, f func(t *testing.T, s *backupSim)) {
	synctest.Test(t, func(t *testing.T) {
		s := &backupSim{sim: &sim{t: t, cut: map[[2]int]bool{}, moves: map[int]int{}}}
		for i, join := range [][]string{{"sim0"}, {"sim1", "sim2"}, {"sim1", "sim2"}} {
			_, tr := raft.NewInmemTransport(s.addr(i))
			s.trans = append(s.trans, tr)
			s.nodes = append(s.nodes, newNode(t, fmt.Sprint("n", i), func(c *Config) {
				c.Port = &PortConfig{Advertise: string(s.addr(i)), Join: join, Expect: len(join)}
				s.openPort(i, c)
				c.Dir, c.ElectionTimeout, c.Snapshots = "", time.Second, slowSnapshots{c.Snapshots, &s.hooks[i], &s.exports}
				c.CrossSlot = func() string { return "" }
				c.Slots = func(r *store.Request, _ bool, dst []uint16) ([]uint16, bool) {
					return append(dst, slot.Of(r.Args[1])), false
				}
			}))
		}
		for i, n := range s.nodes {
			s.connect(i)
			n.start()
		}
		defer s.stop()
		f(t, s)
	})
}

func inBackupSim(t *testing.T, f func(t *testing.T, s *backupSim)) {
	inTwoClusters(t, func(t *testing.T, s *backupSim) {
		testnet.Eventually(t, "shard 2 is added", func() bool {
			time.Sleep(time.Second)
			return s.add("sim1") == nil
		})
		for i := range backupKeys {
			if got, o := do(s.node(0), fmt.Sprintf("put k%d %s", i, strings.Repeat("x", 40_000))); o != store.Decided {
				t.Fatal(got)
			}
		}
		f(t, s)
	})
}

// add is AddShard through node 0, for an address without a port.
func (s *backupSim) add(addr string) error {
	_, err := s.node(0).shards.Add(addr, false)
	return err
}

// second is the leader of shard 2.
func (s *backupSim) second() int {
	if s.node(1).term.Load() != 0 {
		return 1
	}
	return 2
}

// rebalance begins to move half of the slots, and reports whether that is done.
func (s *backupSim) rebalance() bool {
	p, err := s.node(0).Rebalance(store.Rebalance{Token: "t"})
	if err != nil {
		s.t.Error(err)
	}
	return p.Done
}

func (s *backupSim) open(through int) io.ReadCloser {
	s.t.Helper()
	r, err := s.node(through).Backup()
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

// finish reads a backup, which must have all keys, and returns the number of slots of shard 2.
func (s *backupSim) finish(r io.ReadCloser) int {
	s.t.Helper()
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		s.t.Fatal(err)
	}
	info, err := CheckBackup(bytes.NewReader(b))
	if err != nil || info.Keys != backupKeys {
		s.t.Fatalf("%+v, %v; want %d keys", info, err, backupKeys)
	}
	return info.Set.Shards[1].Slots
}

func (s *backupSim) openExports() int32 {
	synctest.Wait()
	return s.exports.Load()
}

func TestNoSlotMovesDuringASlowSnapshot(t *testing.T) {
	inBackupSim(t, func(t *testing.T, s *backupSim) {
		var firstBegun atomic.Bool
		s.hooks[0].Store(new(func() { firstBegun.Store(true) }))
		s.hooks[s.second()].Store(new(func() {
			s.rebalance()
			time.Sleep(2 * adminTimeout)
			if firstBegun.Load() {
				t.Error("the catalog of the first shard may be older than that of the second")
			}
		}))
		r := s.open(0)
		testnet.Eventually(t, "slots move while the backup is open", s.rebalance)
		if slots := s.finish(r); slots != 0 {
			t.Errorf("%d slots have moved during the snapshots", slots)
		}
	})
}

func TestABackupStartsOverIfSlotsHaveMoved(t *testing.T) {
	inBackupSim(t, func(t *testing.T, s *backupSim) {
		s.hooks[s.second()].Store(new(func() {
			for !s.rebalance() {
				if err := s.node(0).shards.PauseMoves(t.Context(), 0); err != nil { // a new leader knows of no pause
					t.Error(err)
				}
				time.Sleep(50 * time.Millisecond)
			}
		}))
		if slots := s.finish(s.open(0)); slots != slot.Count/2 || s.openExports() != 0 {
			t.Errorf("shard 2 has %d slots, and %d snapshots stay open", slots, s.openExports())
		}
	})
}

func TestABackupNamesTheShardThatIsDownOnce(t *testing.T) {
	inBackupSim(t, func(t *testing.T, s *backupSim) {
		s.halt(1)
		s.halt(2)
		time.Sleep(10 * time.Second)
		if _, err := s.node(0).Backup(); !strings.HasPrefix(fmt.Sprint(err), "a backup needs all shards: shard 2 is down: ") {
			t.Error(err)
		}
	})
}
