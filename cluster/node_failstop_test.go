package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/store"
)

// failingLog fails the next call of one method. It works again afterwards, as a disk may seem to.
type failingLog struct {
	LogStore
	next atomic.Value // name of the method
	skip atomic.Int64 // calls that succeed first
}

func (l *failingLog) call(method string, f func() error) error {
	if l.next.Load() == method && l.skip.Add(-1) == -1 {
		return syscall.EIO
	}
	return f()
}

func (l *failingLog) Store() string { return "wal" }

func (l *failingLog) GetLog(i uint64, e *raft.Log) error {
	return l.call("GetLog", func() error { return l.LogStore.GetLog(i, e) })
}

func (l *failingLog) StoreLogs(es []*raft.Log) error {
	return l.call("StoreLogs", func() error { return l.LogStore.StoreLogs(es) })
}

func (l *failingLog) SetUint64(k []byte, v uint64) error {
	return l.call("SetUint64", func() error { return l.LogStore.SetUint64(k, v) })
}

func wantFailed(t *testing.T, g *Group) {
	t.Helper()
	cause := syscall.EIO.Error()
	if s := g.Status(); s.Serving || g.Serving() || s.State != "stopped" || !strings.Contains(s.Why, cause) {
		t.Errorf("the failed node is %s, serving %v: %s", s.State, s.Serving, s.Why)
	}
	if got, o := do(g, "peek k"); o != store.NotApplied {
		t.Errorf("the failed node answers %q (%v)", got, o)
	}
}

func TestADiskFailureStopsOnlyTheNode(t *testing.T) {
	for _, method := range []string{"GetLog", "StoreLogs", "SetUint64"} {
		for offset, role := range []string{"leader", "follower"} {
			t.Run(method+"/"+role, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var logs [3]failingLog
					var calls atomic.Int64
					s := newSim(t, 3, 0, func(i int, c *Config) {
						logs[i].LogStore, c.Log = c.Log, &logs[i]
						c.Fatal = func(error) { calls.Add(1); <-t.Context().Done() } // blocks to the end
					})
					defer s.stop()
					leader := leaderOf(t, s.nodes)
					time.Sleep(5 * time.Second)
					victim := (int(leader.name[1]-'0') + offset) % 3
					other := s.nodes[(victim+1)%3]
					logs[victim].next.Store(method)
					_, outcome := do(leader.Group, "take k 1")
					leader.HandOver(t.Context())
					time.Sleep(20 * time.Second)

					wantFailed(t, s.nodes[victim].Group)
					if n := calls.Load(); n != 1 {
						t.Errorf("Fatal was called %d times", n)
					}
					got, _ := do(other.Group, "take k 1")
					if !((got == "1 999998;" && outcome != store.NotApplied) || (got == "1 999999;" && outcome != store.Decided)) {
						t.Errorf("after a write with outcome %v the others answer %q", outcome, got)
					}
					s.halt((victim + 2) % 3)
					time.Sleep(10 * time.Second)
					if _, o := do(other.Group, "take k 1"); o == store.Decided {
						t.Error("the failed node still counts for the quorum")
					}
					s.restart(victim)
					s.trans[victim].Disconnect(s.addr((victim + 2) % 3))
					testnet.Eventually(t, "a quorum with the restarted node", func() bool {
						_, o := do(other.Group, "peek k")
						return o == store.Decided
					})
				})
			})
		}
	}
}

func TestAFailedNodeWithoutFatalClosesItsPort(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, network *testnet.Network) {
		var l failingLog
		n := newCluster(t, network, 1, func(c *Config) { l.LogStore, c.Log, c.Fatal = c.Log, &l, nil })[0]
		leaderOf(t, []*node{n})
		l.next.Store("StoreLogs")
		do(n.Group, "take k 1")
		wantFailed(t, n.Group)
		testnet.Eventually(t, "a closed port", func() bool {
			_, err := network.Host("peer").Dial(t.Context(), "tcp", n.addr)
			return errors.Is(err, syscall.ECONNREFUSED)
		})
	})
}

func TestOpenOnAFailingDiskReturnsTheError(t *testing.T) {
	for method, skip := range map[string]int64{"SetUint64": 0, "GetLog": 1} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, SoloNode, nil)
			n.start()
			do(n.Group, "take k 1")
			n.stop()
			c, l := n.cfg, &failingLog{LogStore: n.log}
			c.Log = l
			l.next.Store(method)
			l.skip.Store(skip)
			if _, err := Open(c); !errors.Is(err, syscall.EIO) {
				t.Errorf("%s: %v", method, err)
			}
		})
	}
}

func TestCloseReturnsWhileTheDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, gate := &hungLog{memLog: newMemLog()}, make(chan struct{})
		n := newNode(t, SoloNode, func(c *Config) { c.Log = l })
		n.start()
		do(n.Group, "take k 1")
		l.hang.Store(&gate)
		do(n.Group, "take k 1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begun := time.Now()
		if err := n.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(begun) != time.Second {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
		close(gate)
		n.stop()
	})
}

// hookedSnapshots lets a test replace what Open returns.
type hookedSnapshots struct {
	raft.SnapshotStore
	open func(io.Reader) (io.Reader, error)
}

func (s hookedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, from, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	r, err := s.open(from)
	return meta, io.NopCloser(r), err
}

func startImporting(t *testing.T, open func(io.Reader) (io.Reader, error)) *node {
	var state bytes.Buffer
	if err := WriteConverted(&state, 1, gap.Loss{}, func(func([]byte) error) error { return nil }); err != nil {
		t.Fatal(err)
	}
	n := newNode(t, SoloNode, func(c *Config) {
		c.Fatal, c.Snapshots = func(error) {}, hookedSnapshots{c.Snapshots, open}
		if err := os.WriteFile(filepath.Join(c.Dir, ImportFile), state.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	})
	n.start()
	time.Sleep(5 * time.Second)
	return n
}

func TestAnImportOnAFailingDiskStopsTheNode(t *testing.T) {
	for _, ofOpen := range []error{syscall.EIO, nil} {
		synctest.Test(t, func(t *testing.T) {
			n := startImporting(t, func(io.Reader) (io.Reader, error) { return iotest.ErrReader(syscall.EIO), ofOpen })
			defer n.stop()
			wantFailed(t, n.Group)
			if !n.hasImport() {
				t.Error("the import counts as done")
			}
		})
	}
}

func TestCloseDuringAnImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		n := startImporting(t, func(r io.Reader) (io.Reader, error) { <-gate; return r, nil })
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := n.Close(ctx); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		close(gate)
		n.stop()
	})
}

func TestOpenRefusesAPortWithoutAListener(t *testing.T) {
	n := newNode(t, SoloNode, nil)
	n.start()
	n.stop()
	c := n.cfg
	c.Port, c.transport = &PortConfig{}, nil
	if _, err := Open(c); !errors.Is(err, ErrConfig) {
		t.Error(err)
	}
}
