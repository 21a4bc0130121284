package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/persist"
)

// checkDirectory returns what the data directory holds, or an error if the server would ignore or replace that.
func (c *Config) checkDirectory() (persist.Contents, error) {
	holds, err := persist.ScanDir(c.Dir)
	if err != nil {
		return holds, err
	}
	return holds, usable(holds, c.Dir, c.Durability)
}

func (s *Server) warnIgnoredState() {
	if s.cfg.Dir == "" {
		return
	}
	if holds, err := persist.ScanDir(s.cfg.Dir); err == nil && holds != (persist.Contents{}) {
		s.log.Warn("the directory holds a state, which a server with --durability none neither uses nor changes: it begins empty and keeps nothing", "dir", s.cfg.Dir)
	}
}

func usable(c persist.Contents, dir string, durability Durability) error {
	const other = "choose another directory with --dir"
	switch {
	case c.State && (c.RaftLog || c.Snapshots):
		return fmt.Errorf("the directory %s holds two states, %s of a single server and %s of a node with durability strict: decide which to keep, and move the other away", dir, persist.FileName, persist.LogFileName)
	case c.State && c.Import:
		return fmt.Errorf("the directory %s holds two states, %s of a single server and %s, the backup of a cluster or an interrupted conversion of %[2]s: move %[3]s away to keep the server's state, or %[2]s to begin with the other", dir, persist.FileName, cluster.ImportFile)
	case c.Snapshots && !c.RaftLog:
		return fmt.Errorf("the directory %s holds snapshots of a node with durability strict, but not its log %s: put that back, or move the directory away and restore a backup or join the cluster again", dir, persist.LogFileName)
	case durability == DurabilityStrict:
		return nil
	case c.RaftLog:
		return fmt.Errorf("the directory %s is that of a node with durability strict: start it with --durability strict (a cluster's node with the --raft-addr and --node-id that it had), or %s", dir, other)
	case c.Import:
		return fmt.Errorf("the directory %s holds the restored backup of a cluster, %s, which only a server with durability strict can begin with: start it with --durability strict, or %s", dir, cluster.ImportFile, other)
	}
	return nil
}

// directoryError adds the way out if the system refuses the data directory.
func directoryError(err error) error {
	refused := errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EROFS)
	if file := (*fs.PathError)(nil); refused && errors.As(err, &file) {
		return fmt.Errorf("%w: choose another directory with --dir", err)
	}
	return err
}

// bringState makes a single server's state the one that the cluster begins with. The file
// stays, under another name.
func bringState(dir string, log *slog.Logger) error {
	dest := filepath.Join(dir, cluster.ImportFile)
	file := filepath.Join(dir, persist.FileName)
	if err := writeImport(file, dest, log); err != nil {
		return err
	}
	// After a power loss, the state file must not be gone while the import has no name yet.
	if d, err := os.Open(dir); err == nil {
		_ = d.Sync() // not every system can
		_ = d.Close()
	}
	if err := os.Rename(file, file+".imported"); err != nil {
		return errors.Join(fmt.Errorf("put the state file aside: %w", err), os.Remove(dest))
	}
	_ = os.Rename(file+persist.JournalSuffix, file+".imported"+persist.JournalSuffix) // if a crash has left one; the import has it
	_ = os.Remove(file + persist.MarkerSuffix)                                        // and its loss
	log.Info("the state of a single node becomes that of the cluster", "file", file+".imported")
	return nil
}

// writeImport makes a state file into a file that a cluster begins with.
func writeImport(source, dest string, log *slog.Logger) (err error) {
	tmp := dest + ".new"
	out, err := os.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("write the state for the cluster: %w", err)
	}
	defer func() {
		if err != nil {
			_ = out.Close()
			_ = os.Remove(tmp)
		}
	}()
	state, err := persist.OpenState(source)
	if err != nil {
		return err
	}
	defer state.Close()
	if warning := state.Warning(); warning != "" {
		log.Warn(warning, "file", source+persist.JournalSuffix, "latest", time.Unix(0, state.Latest()).UTC())
	}
	err = cluster.WriteConverted(out, state.Latest(), state.Loss(), state.Each)
	if err == nil {
		err = out.Sync()
	}
	if err == nil {
		err = out.Close()
	}
	if err == nil {
		err = os.Rename(tmp, dest)
	}
	if err != nil {
		return fmt.Errorf("write the state for the cluster: %w", err)
	}
	return nil
}
