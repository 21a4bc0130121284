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

// uploadPattern matches the temporary files in the data directory that hold backups during an upload.
const uploadPattern = ImportFile + ".*.new"

// restoreWait implements PortConfig.AwaitRestore. It keeps a new node from serving clients, and the cluster from
// bootstrapping, until some node has received a backup as its ImportFile. The join loop then bootstraps the
// cluster.
type restoreWait struct {
	g       *Group
	waiting atomic.Bool // this node must not serve clients yet; never set again once cleared
	arrived atomic.Bool // some node already has data, so the operator need not send a backup
	claimed atomic.Bool // this node is about to install a backup, or has done so
}

// startIfConfigured starts waiting for a backup if AwaitRestore is set. An existing member waits only if its import
// is unfinished. startIfConfigured also deletes leftover uploads.
func (w *restoreWait) startIfConfigured(g *Group, isMember bool) {
	w.g = g
	imports := g.hasImport()
	w.waiting.Store(g.cfg.Port != nil && g.cfg.Port.AwaitRestore && (!isMember || imports))
	w.arrived.Store(imports)
	entries, _ := os.ReadDir(g.cfg.Dir) // best effort: a leftover upload only wastes space
	for _, e := range entries {
		if upload, _ := filepath.Match(uploadPattern, e.Name()); upload {
			_ = os.Remove(filepath.Join(g.cfg.Dir, e.Name()))
		}
	}
}

// stopWaiting ends the wait for a backup. It is safe to call as soon as a leader is known, because a leader
// finishes its import before it serves requests.
func (w *restoreWait) stopWaiting() { w.waiting.Store(false) }

// updateFromProbes updates the wait from one round of the join loop's probes. If the cluster already exists but has
// no leader, the wait ends: that is an ordinary outage, in which a replacement node applies failure modes like any
// other node.
func (w *restoreWait) updateFromProbes(found []peer.Info) {
	imports := slices.ContainsFunc(found, func(n peer.Info) bool { return n.Import })
	exists := slices.ContainsFunc(found, func(n peer.Info) bool { return n.Member })
	w.arrived.Store(imports || exists)
	if leader, _ := peer.FindLeader(found); exists && !imports && leader == "" {
		w.stopWaiting()
	}
}

// waitReason describes what the node is waiting for, or returns "" if it is not waiting.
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
		return *problem + ". If this is a new cluster, " + reasonAwaitingRestore
	}
	return reasonAwaitingRestore
}

// anyAwaitsRestore reports whether any of the nodes is waiting for a backup, which forbids bootstrapping an empty
// cluster.
func anyAwaitsRestore(nodes []peer.Info) bool {
	return slices.ContainsFunc(nodes, func(n peer.Info) bool { return n.AwaitsRestore })
}

// BeginRestore receives a backup for a node with PortConfig.AwaitRestore. The caller writes the contents of an
// ImportFile into upload, and then calls commit to verify and install them. upload must be closed, which discards
// it unless commit has succeeded. The errors of BeginRestore and commit may wrap store.ErrNotAwaited or
// store.ErrRestoreLater.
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

// uploadFile is a temporary file that Close deletes, unless it has been renamed.
type uploadFile struct{ *os.File }

func (f uploadFile) Close() error {
	_ = f.File.Close() // installBackup may have closed the file already
	_ = os.Remove(f.Name())
	return nil
}

// checkRestoreAllowed returns an error unless a backup installed on this node would become the cluster's state.
// Every node must reply, because an unreachable node may belong to an existing cluster or hold another backup.
// installBackup sets w.claimed before this check, so at most one of two concurrent restores succeeds.
func (w *restoreWait) checkRestoreAllowed() error {
	own := w.g.localPeerInfo()
	found, missing := []peer.Info{own}, map[string]error(nil)
	if own.Cluster == "" && !own.Import {
		found, missing = w.g.probeAll(own.Join)
	}
	for _, n := range found {
		switch {
		case n.Member || n.Cluster != "":
			return fmt.Errorf("%w: node %s is part of a cluster already", store.ErrNotAwaited, n.Node)
		case n.Import:
			return fmt.Errorf("%w: node %s already has data to bootstrap the cluster from", store.ErrNotAwaited, n.Node)
		}
	}
	otherRestore := slices.IndexFunc(found, func(n peer.Info) bool { return n.Restoring && n.ID != own.ID })
	switch {
	case !own.AwaitsRestore:
		return errors.New("this node was started without --await-restore")
	case own.Expect == 0:
		return errors.New("this node is not configured to bootstrap a cluster: start all nodes with --bootstrap-expect")
	case len(missing) > 0:
		return fmt.Errorf("%w: all nodes must be up, but these nodes do not answer: %s", store.ErrRestoreLater, strings.Join(slices.Sorted(maps.Keys(missing)), ", "))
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
		return errors.New("the backup has several shards: send it with stint restore, which merges the shards or extracts one")
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("store the backup: %w", err)
	}
	// Set w.claimed, which peers can see, before probing them. It stays set after a successful install. So if two
	// nodes install concurrently, at least one sees the other's flag and backs off.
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
