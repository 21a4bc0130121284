package cluster

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/engine/store"
)

const reasonAwaitingRestore = "the cluster waits for a backup: send one with stint restore FILE --to ADDR, or restart all nodes without --await-restore to begin empty"

// uploadPattern names a backup that is being received, in the data directory.
const uploadPattern = ImportFile + ".*.new"

// restoreWait implements PortConfig.AwaitRestore. It keeps a new node excluded, and its cluster from being bootstrapped,
// until one node has received a backup as its ImportFile. The join loop does the rest.
type restoreWait struct {
	g       *Group
	waiting atomic.Bool // the node is excluded; once cleared, it stays so
	arrived atomic.Bool // some node has a state, so the operator has nothing more to send
	claimed atomic.Bool // this node is about to install a backup, or has done so
}

// begin starts the wait, unless the node is a member of a cluster whose state is in force.
func (w *restoreWait) begin(g *Group, isMember bool) {
	w.g = g
	imports := g.hasImport()
	w.waiting.Store(g.cfg.Port != nil && g.cfg.Port.AwaitRestore && (!isMember || imports))
	w.arrived.Store(imports)
	entries, _ := os.ReadDir(g.cfg.Dir) // a leftover only takes space
	for _, e := range entries {
		if upload, _ := filepath.Match(uploadPattern, e.Name()); upload {
			_ = os.Remove(filepath.Join(g.cfg.Dir, e.Name()))
		}
	}
}

// end ends the wait. A node calls it when it has a leader, which decides nothing before its import.
func (w *restoreWait) end() { w.waiting.Store(false) }

// updateFromProbes takes note of one round of the join loop. A cluster that has its state and no leader is in an outage, in
// which a replacement node follows its failure mode like any other.
func (w *restoreWait) updateFromProbes(found []peer.Info) {
	imports := slices.ContainsFunc(found, func(n peer.Info) bool { return n.Import })
	exists := slices.ContainsFunc(found, func(n peer.Info) bool { return n.Member })
	w.arrived.Store(imports || exists)
	if leader, _ := peer.FindLeader(found); exists && !imports && leader == "" {
		w.end()
	}
}

// waitReason says what the node waits for, or "" if it does not.
func (w *restoreWait) waitReason() string {
	if !w.waiting.Load() {
		return ""
	}
	arrived, problem := w.arrived.Load() || w.claimed.Load(), w.g.problem.Load()
	hasProblem := problem != nil && !strings.HasSuffix(*problem, reasonAwaitingRestore)
	switch {
	case arrived && hasProblem:
		return *problem
	case arrived:
		return "this node is loading the state of its cluster"
	case hasProblem:
		return *problem + ". If it is new, " + reasonAwaitingRestore
	}
	return reasonAwaitingRestore
}

// anyAwaitsRestore reports whether one of the nodes forbids an empty cluster.
func anyAwaitsRestore(nodes []peer.Info) bool {
	return slices.ContainsFunc(nodes, func(n peer.Info) bool { return n.AwaitsRestore })
}

// BeginRestore receives a backup for a node with PortConfig.AwaitRestore. The caller writes an ImportFile to upload,
// and commit verifies and installs it. upload must be closed, which discards it unless commit has succeeded. The errors
// of BeginRestore and commit may wrap store.ErrNotAwaited or store.ErrRestoreLater.
func (g *Group) BeginRestore() (upload io.WriteCloser, commit func() error, err error) {
	if err := g.restoreWait.checkRestoreAllowed(); err != nil {
		return nil, nil, err
	}
	f, err := os.CreateTemp(g.cfg.Dir, uploadPattern)
	if err != nil {
		return nil, nil, fmt.Errorf("store the backup: %w", err)
	}
	return uploadFile{f}, func() error { return g.restoreWait.installBackup(f) }, nil
}

// uploadFile is removed when it is closed, unless it has been renamed.
type uploadFile struct{ *os.File }

func (f uploadFile) Close() error {
	_ = f.File.Close() // install may have closed it
	_ = os.Remove(f.Name())
	return nil
}

// checkRestoreAllowed checks that a backup would become the state of the cluster. Every node must answer, because a silent one may
// be the survivor of a cluster, or have a backup of its own. A node announces its own restore before it probes the
// others, so of two concurrent restores at most one is installed.
func (w *restoreWait) checkRestoreAllowed() error {
	own := w.g.describeSelf()
	found, missing := []peer.Info{own}, map[string]error(nil)
	if own.Cluster == "" && !own.Import {
		found, missing = w.g.probeAll(own.Join)
	}
	for _, n := range found {
		switch {
		case n.Member || n.Cluster != "":
			return fmt.Errorf("%w: node %s is part of a cluster already", store.ErrNotAwaited, n.Node)
		case n.Import:
			return fmt.Errorf("%w: node %s has a state for the new cluster already", store.ErrNotAwaited, n.Node)
		}
	}
	otherRestore := slices.IndexFunc(found, func(n peer.Info) bool { return n.Restoring && n.ID != own.ID })
	switch {
	case !own.AwaitsRestore:
		return errors.New("this node was started without --await-restore")
	case own.Expect == 0:
		return errors.New("this node only joins a cluster: start all nodes with --bootstrap-expect")
	case len(missing) > 0:
		return fmt.Errorf("%w: all nodes must be up, and these do not answer: %s", store.ErrRestoreLater, strings.Join(slices.Sorted(maps.Keys(missing)), ", "))
	case otherRestore >= 0:
		return fmt.Errorf("%w: node %s is receiving a backup too; run one stint restore at a time", store.ErrRestoreLater, found[otherRestore].Node)
	}
	return nil
}

// installBackup verifies an upload and makes it the ImportFile.
func (w *restoreWait) installBackup(f *os.File) error {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	info, err := CheckBackup(f)
	if err != nil {
		return fmt.Errorf("the backup cannot be used: %w", err)
	}
	if info.Set != nil {
		return errors.New("the backup has several shards: send it with stint restore, which merges them or takes one")
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("store the backup: %w", err)
	}
	// The claim is visible before this node asks the others, and stays once it has succeeded. So of two nodes that
	// install at once, at least one sees the other and backs off.
	if !w.claimed.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: this node has received another backup; run one stint restore at a time", store.ErrRestoreLater)
	}
	if err = w.checkRestoreAllowed(); err == nil {
		err = renameFile(w.g.cfg.Log, f.Name(), filepath.Join(w.g.cfg.Dir, ImportFile))
	}
	if err != nil {
		w.claimed.Store(false)
		return err
	}
	w.g.log.Info("this node has received a backup, and bootstraps the cluster with it")
	return nil
}
