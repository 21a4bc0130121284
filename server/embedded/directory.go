package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/persist"
)

// checkDataDir returns the contents of the data directory. It fails if the server would ignore or overwrite
// existing state.
func (c *Config) checkDataDir() (persist.Contents, error) {
	contents, err := persist.ScanDir(c.Dir)
	if err != nil {
		return contents, err
	}
	return contents, checkDirContents(contents, c.Dir, c.Durability)
}

func (s *Server) warnIgnoredState() {
	if s.cfg.Dir == "" {
		return
	}
	if contents, err := persist.ScanDir(s.cfg.Dir); err == nil && contents != (persist.Contents{}) {
		s.log.Warn("ignoring the saved state in the data directory: with --durability none, the server starts empty and writes nothing", "dir", s.cfg.Dir)
	}
}

func checkDirContents(c persist.Contents, dir string, durability Durability) error {
	const other = "choose another directory with --dir"
	switch {
	case c.State && (c.RaftLog || c.Snapshots):
		return fmt.Errorf("the directory %s holds two states, %s (a single server's state file) and %s (the Raft log of durability strict): decide which to keep, and move the other away", dir, persist.FileName, persist.LogFileName)
	case c.State && c.Import:
		return fmt.Errorf("the directory %s holds two states, %s (a single server's state file) and %s (a restored backup): move %[3]s away to keep the server's state, or move %[2]s away to start from the backup", dir, persist.FileName, cluster.ImportFile)
	case c.Snapshots && !c.RaftLog:
		return fmt.Errorf("the directory %s holds snapshots of a node with durability strict, but not its log %s: put the log back, or move the directory away and restore a backup or join the cluster again", dir, persist.LogFileName)
	case durability == DurabilityStrict:
		return nil
	case c.RaftLog:
		return fmt.Errorf("the directory %s belongs to a node with durability strict: start it with --durability strict (in a cluster, also with its previous --raft-addr and --node-id), or %s", dir, other)
	case c.Import:
		return fmt.Errorf("the directory %s holds %s, a converted state or the restored backup of a cluster, which only a server with durability strict can load: start it with --durability strict, or %s", dir, cluster.ImportFile, other)
	}
	return nil
}

// addDataDirAdvice adds advice to a file system error about the data directory. It suggests using another directory
// only if dir is known to hold no state, because the server would start empty in the new one.
func addDataDirAdvice(err error, dir string) error {
	refused := errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EROFS)
	if file := (*fs.PathError)(nil); !refused || !errors.As(err, &file) {
		return err
	}
	contents, scanErr := persist.ScanDir(dir)
	switch {
	case errors.Is(scanErr, fs.ErrPermission):
		return fmt.Errorf("%w: give this user access to %s", err, dir)
	case contents == persist.Contents{}:
		return fmt.Errorf("%w: choose another directory with --dir", err)
	case contents.State && errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: make the disk writable, or move the state to another disk with stint backup FILE --dir %s and stint restore", err, dir)
	}
	return fmt.Errorf("%w: %s holds this server's state, so make it and its files writable for this user", err, dir)
}
