package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/recovery"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/store"
)

var errPowerCut = errors.New("the power is cut")

// volatileNode is a single voter whose directory keeps only the renames of its log through a power cut.
type volatileNode struct {
	*node
	dir     string
	durable map[string][]byte // content by path
}

func newVolatileNode(t *testing.T) *volatileNode {
	n := &volatileNode{dir: t.TempDir(), durable: map[string][]byte{}}
	n.node = newNode(t, SoloNode, func(c *Config) {
		c.Dir = n.dir
		c.Log = renamingLog{n.log, n.durable}
	})
	return n
}

type renamingLog struct {
	*memLog
	durable map[string][]byte
}

func (l renamingLog) RenameFile(source, dest string) error {
	delete(l.durable, source)
	return os.Rename(source, dest)
}

func (n *volatileNode) putFile(name string, content []byte) {
	n.durable[filepath.Join(n.dir, name)] = content
	n.undoBareRenames()
}

func (n *volatileNode) undoBareRenames() {
	for path, content := range n.durable {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			n.t.Fatal(err)
		}
	}
}

// takeAndCut starts the node, takes the token with this number, and cuts the power.
func (n *volatileNode) takeAndCut(token int) {
	n.t.Helper()
	n.start()
	want := fmt.Sprintf("1 %d;", 1_000_000-token)
	if got, outcome := do(n.Group, "take k 1"); outcome != store.Decided || got != want {
		n.t.Errorf("%q (%v), want %q", got, outcome, want)
	}
	n.stop()
	n.undoBareRenames()
}

// wantNoStart opens the node with cfg, which must fail, and returns why.
func (n *volatileNode) wantNoStart(cfg Config) error {
	n.t.Helper()
	g, err := Open(cfg)
	if err == nil {
		n.Group = g
		n.stop()
		n.t.Fatal("the node has started")
	}
	n.undoBareRenames()
	return err
}

// cutLog lets a number of writes to the stable store succeed, and fails the rest.
type cutLog struct {
	renamingLog
	writes int
}

func (l *cutLog) Set(key, value []byte) error {
	if l.writes == 0 {
		return errPowerCut
	}
	l.writes--
	return l.memLog.Set(key, value)
}

func emptyImport(t *testing.T) []byte {
	var state bytes.Buffer
	if err := WriteConverted(&state, 1, gap.Loss{}, func(func([]byte) error) error { return nil }); err != nil {
		t.Fatal(err)
	}
	return state.Bytes()
}

func TestAPowerCutAfterAnImportStopsNoStart(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		n := newVolatileNode(t)
		n.putFile(ImportFile, emptyImport(t))
		n.takeAndCut(1)
		n.takeAndCut(2)
	})
}

func TestAPowerCutAtTheEndOfAnImportAdmitsNoSecond(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		n := newVolatileNode(t)
		n.takeAndCut(1)
		_ = n.log.Set(keyImport, []byte("begun")) // the file is aside, and the mark is not yet cleared
		n.takeAndCut(2)
		n.putFile(ImportFile, emptyImport(t))
		_ = n.wantNoStart(n.cfg)
	})
}

func TestAPowerCutInAForcedRecoveryKeepsTheIDOfTheOtherSurvivors(t *testing.T) {
	const writesOfRecovery = 5
	for writes := range writesOfRecovery {
		testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
			n := newVolatileNode(t)
			n.takeAndCut(1)
			peers := fmt.Appendf(nil, `[{"id": %q, "address": %q}]`, n.id, soloAddr)
			want := recovery.NextClusterID(n.currentClusterID(), peers)
			n.putFile(recoverFile, peers)
			cfg := n.cfg
			cfg.Log = &cutLog{renamingLog{n.log, n.durable}, writes}
			if err := n.wantNoStart(cfg); !errors.Is(err, errPowerCut) {
				t.Fatal(err)
			}
			n.takeAndCut(2)
			n.takeAndCut(3)
			if n.currentClusterID() != want {
				t.Errorf("after %d writes: the cluster is %s, want %s", writes, n.currentClusterID(), want)
			}
		})
	}
}

func TestAnInvalidPeersFileLeavesNoRequest(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		n := newVolatileNode(t)
		n.takeAndCut(1)
		n.putFile(recoverFile, fmt.Appendf(nil, `[{"id": %q, "address": "a:1"}, {"id": "other", "address": "a:1"}]`, n.id))
		err := n.wantNoStart(n.cfg)
		if request, _ := identity.ReadMark(n.log, []byte("stint/recovery")); !errors.Is(err, recovery.ErrPeersFile) || request != "" {
			t.Errorf("the start says %v, and leaves the request %q", err, request)
		}
	})
}

func TestAPowerCutLeavesNoHalfIdentity(t *testing.T) {
	log := newMemLog()
	g := &Group{cfg: Config{NodeID: "n1", Log: &cutLog{renamingLog{memLog: log}, 1}}}
	if err := g.loadOrCreateIdentity(); !errors.Is(err, errPowerCut) {
		t.Fatal(err)
	}
	g.cfg.Log = log
	if err := g.loadOrCreateIdentity(); err != nil {
		t.Fatal(err)
	}
	g.cfg.NodeID = "n2"
	if g.loadOrCreateIdentity() == nil {
		t.Error("another node may use the directory")
	}
}
