package tools

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/embedded"
)

// restoreCommand is `stint restore FILE`. It either writes a data directory or sends the backup to a running node
// (see upload.go).
type restoreCommand struct {
	File string  `arg:"" stdin:"" help:"Backup made by stint backup; - for the standard input; or a directory of stint backup --keep, for its newest." example:"./backup.stint"`
	Dir  string  `help:"Directory to create for the server. It must hold no state." default:"./stint-data" placeholder:"DIR"`
	To   *string `help:"Send the backup to a running node with --await-restore at this address: host:port, tls:host:port or unix:/path." placeholder:"ADDR"`

	Shard *int `help:"Restore only the shard with this ID, for the node that bootstraps it. Without it, all shards are merged into one state." placeholder:"ID"`

	ResetClock bool `help:"If the backup's clock is ahead of this machine's, set it back. Every key keeps its usage and its remaining time. This machine's clock must be right."`

	Wait      time.Duration `help:"With --to: keep trying for this long while a node is not up. Without it, only the peers of that node get a minute." default:"0" placeholder:"DURATION"`
	IfAwaited bool          `help:"With --to: if there is a cluster already, do nothing and succeed."`

	Access
	Config string `unread:"" help:"YAML file of the node, to read its address and its password from." placeholder:"FILE"`

	name    string              // the backup's name in messages
	path    string              // path of the backup, or of its temporary copy
	backup  *cluster.BackupInfo // nil if the backup is a single server's state file
	shard   int                 // ID of the shard to restore, or 0 for all
	scratch scratchDir          // empty until a temporary file is needed
}

// Help returns the long description for --help.
func (*restoreCommand) Help() string {
	return "It writes the data directory of a new server, or with --to sends the backup to a node that waits for one, and returns when that state is in force. " +
		"With - for FILE and neither --to nor --dir, the node is found as stint call finds it: by STINT_ADDR or the file of --config. Temporary files go to TMPDIR."
}

// Validate checks the command-line values after parsing.
func (c *restoreCommand) Validate() error {
	if c.command.Typed("to") != nil && c.command.Typed("dir") != nil {
		return cli.Invalid("to", "conflicts with --dir: give one of them")
	}
	return c.Access.validate()
}

func (c *restoreCommand) run(p *cli.Process) error {
	defer func() { c.scratch.remove() }()
	node, err := c.targetNode(p)
	if err != nil {
		return err
	}
	if node != nil {
		return c.restoreToNode(p, node)
	}
	for _, flag := range []string{"wait", "if-awaited"} {
		if c.command.Typed(flag) != nil {
			return cli.Invalid(flag, "applies only to a running node: give --to too")
		}
	}
	// Verify the whole backup first, so that an invalid file leaves no directory behind.
	if err := c.loadAndVerifyBackup(p.Stdin); err != nil {
		return err
	}
	return c.restoreToDir(p.Stdout)
}

// targetNode returns the node to send the backup to, or nil to restore into the directory. For compatibility, a
// FILE without --to is restored into the directory even if an address is configured, as it is in the container
// image.
func (c *restoreCommand) targetNode(p *cli.Process) (*endpoint, error) {
	switch {
	case c.command.Typed("dir") != nil:
		return nil, nil
	case c.To != nil:
		return c.endpointAt(p, "to", *c.To)
	case c.File == standardStream:
		return c.configuredEndpoint(p, "to")
	}
	return nil, nil
}

// loadAndVerifyBackup finds the backup and verifies it.
func (c *restoreCommand) loadAndVerifyBackup(stdin io.Reader) (err error) {
	c.name, c.path = c.File, c.File
	switch info, statErr := os.Stat(c.File); {
	case c.File == standardStream:
		c.name = "the standard input"
		err = c.spoolStdin(stdin)
	case statErr == nil && info.IsDir():
		c.path, err = backupDir(c.File).newest()
		c.name = c.path
	case statErr == nil && !info.Mode().IsRegular():
		err = fmt.Errorf("%s is not a regular file; use - to read a backup from the standard input", c.File)
	}
	if err != nil {
		return err
	}
	c.backup, err = verifyBackup(c.path, io.Discard, false)
	if err != nil && c.File == standardStream {
		// The error refers to the temporary copy. Name stdin instead, and drop the advice about that copy.
		fact, _, _ := strings.Cut(err.Error(), "; it was not touched")
		return errors.New(strings.NewReplacer("the state file "+c.path, c.name, c.path, c.name).Replace(fact))
	} else if err != nil {
		return err
	}
	c.shard, err = c.selectShard(c.backup)
	return err
}

// spoolStdin copies stdin to a temporary file, because the backup is read several times.
func (c *restoreCommand) spoolStdin(stdin io.Reader) (err error) {
	if cli.IsTerminal(stdin) {
		return errors.New("the standard input is a terminal: redirect it from the backup, and run kubectl exec or docker exec with -i and without -t")
	}
	size := int64(0)
	c.path, err = c.writeTempFile("input", func(w io.Writer) (err error) {
		size, err = io.Copy(w, stdin)
		return err
	})
	if err == nil && size == 0 {
		return errors.New("the standard input is empty: redirect it from the backup, and run kubectl exec or docker exec with -i")
	}
	return err
}

// writeTempFile writes a file that lasts until the command ends, and returns its path.
func (c *restoreCommand) writeTempFile(name string, write func(io.Writer) error) (path string, err error) {
	if c.scratch == "" {
		c.scratch, err = newScratchDir(c.Dir)
		if err != nil {
			return "", err
		}
	}
	path = c.scratch.path(name)
	f, err := os.Create(path)
	if err == nil {
		err = errors.Join(write(f), f.Close())
	}
	if err != nil {
		return "", fmt.Errorf("write a temporary copy of the backup: %w", err)
	}
	return path, nil
}

// maxRestoredTime returns the latest time that the restored state's clock may show, in unix nanoseconds.
func (c *restoreCommand) maxRestoredTime() int64 {
	if c.ResetClock {
		return max(time.Now().UnixNano(), 0)
	}
	return limit.MaxTime
}

// hasShards reports whether the backup is of a sharded cluster.
func (c *restoreCommand) hasShards() bool { return c.backup != nil && c.backup.Set != nil }

// writeImportFile turns the backup of a cluster into a cluster.ImportFile.
func (c *restoreCommand) writeImportFile(out io.Writer, path string, latest int64) error {
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	switch {
	case c.ResetClock:
		return cluster.WriteRewound(out, in, c.shard, latest)
	case c.hasShards():
		return cluster.WriteRestored(out, in, c.shard)
	}
	_, err = io.Copy(out, in)
	return err
}

// describeRestored names the state that is restored.
func (c *restoreCommand) describeRestored(restored *cluster.BackupInfo) string {
	switch {
	case restored.Shard != 0:
		return fmt.Sprintf("shard %d of %s", restored.Shard, c.name)
	case c.hasShards():
		return fmt.Sprintf("%s of %s as one state", formatShardCount(c.backup), c.name)
	}
	return c.name
}

const connectShardsAdvice = "When all shards run, connect each of the others to shard 1 with stint shards add"

// restoreToDir writes the data directory.
func (c *restoreCommand) restoreToDir(w io.Writer) error {
	lock, err := persist.LockDir(c.Dir)
	if file := (*fs.PathError)(nil); errors.As(err, &file) {
		return fmt.Errorf("%w: choose another directory with --dir", err)
	} else if errors.Is(err, persist.ErrLocked) {
		return fmt.Errorf("%w; to send the backup to a running node with --await-restore, use --to ADDR", err)
	} else if err != nil {
		return err
	}
	defer func() { _ = lock.Release() }()
	holds, err := persist.ScanDir(c.Dir)
	if err != nil {
		return err
	}
	if holds != (persist.Contents{}) {
		return fmt.Errorf("the directory %s holds a state already: choose an empty one with --dir", c.Dir)
	}
	latest := c.maxRestoredTime()
	if c.backup == nil {
		// The backup is a single server's state file.
		if err := lock.Release(); err != nil {
			return err
		}
		info, err := persist.Restore(c.path, c.Dir, embedded.BuildVersion(), latest)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(w, "restored %s into %s: %d changes, last flush %s; start the server with --dir %s, and with --durability strict to start a cluster from it\n",
			c.name, c.Dir, info.Changes, info.Saved.UTC().Format(time.RFC3339), c.Dir)
		return errors.Join(err, printJournalWarning(w, info), c.printClockNotice(w, info.Latest, latest))
	}
	out, err := os.CreateTemp(c.Dir, cluster.ImportFile+".*.new")
	if err != nil {
		return fmt.Errorf("restore the backup: %w", err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	if err := c.writeImportFile(out, c.path, latest); err != nil {
		return fmt.Errorf("restore the backup: %w", err)
	}
	info, err := finishClusterBackup(out, filepath.Join(c.Dir, cluster.ImportFile))
	if err != nil {
		return err
	}
	next := "start a server with --durability strict --dir " + c.Dir + ", or bootstrap a new cluster from a node with that directory"
	if info.Shard != 0 {
		next = "start one node of a new cluster with --raft-addr and --dir " + c.Dir + ". " + connectShardsAdvice
	}
	_, err = fmt.Fprintf(w, "restored %s into %s: %d keys, %s; %s\n", c.describeRestored(&info), c.Dir, info.Keys, formatLatestDecision(info.Latest), next)
	return errors.Join(err, c.printClockNotice(w, info.Latest, latest))
}

// printClockNotice prints whether --reset-clock changed the backup's clock, or warns if that clock is ahead of this
// machine's. restored is the restored state's time, and reset is the result of maxRestoredTime, both in unix
// nanoseconds.
func (c *restoreCommand) printClockNotice(w io.Writer, restored, reset int64) (err error) {
	switch ahead := time.Until(time.Unix(0, restored)); {
	case c.ResetClock && restored == reset:
		_, err = fmt.Fprintln(w, "the clock was set back to this machine's time")
	case c.ResetClock:
		_, err = fmt.Fprintln(w, "the clock of the backup is not ahead, so it is unchanged")
	case ahead > clockWarningThreshold:
		_, err = fmt.Fprintf(w, "warning: the clock of the backup is %s ahead of this machine's, and was not reset. If this machine's clock is right, restore with --reset-clock\n", ahead.Round(time.Second))
	}
	return err
}

// clockWarningThreshold is how far a backup's clock may be ahead without a warning, as in stint status.
const clockWarningThreshold = 5 * time.Second

// selectShard checks --shard against the backup and returns the shard's ID, or 0 for all shards. backup is nil for
// a single server's state file.
func (c *restoreCommand) selectShard(backup *cluster.BackupInfo) (int, error) {
	if c.Shard == nil {
		return 0, nil
	}
	if backup == nil || backup.Set == nil {
		return 0, fmt.Errorf("%s is not a backup of a cluster with shards: restore it without --shard", c.name)
	}
	var ids []string
	for _, s := range backup.Set.Shards {
		if s.Shard == *c.Shard {
			return s.Shard, nil
		}
		ids = append(ids, strconv.Itoa(s.Shard))
	}
	return 0, fmt.Errorf("%s has no shard %d: give --shard one of %s", c.name, *c.Shard, strings.Join(ids, ", "))
}
