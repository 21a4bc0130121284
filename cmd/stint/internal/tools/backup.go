package tools

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/persist"
)

// backupCommand is `stint backup FILE`. The backup of a server without Raft is a state file. With Raft it is a
// stream in the snapshot format. With shards it is a container with one such stream per shard.
type backupCommand struct {
	File string   `arg:"" stdin:"" help:"File to write, which must not exist yet; - for the standard output; or with --keep a directory." example:"./backup.db"`
	Dir  string   `help:"Directory of the stopped server." default:"./stint-data" placeholder:"DIR"`
	From []string `help:"Copy from a running server or cluster at this address: host:port, tls:host:port or unix:/path. Of a list, the first that can make the backup is used. --dir is ignored." placeholder:"ADDR,…"`
	Keep *int     `help:"FILE is a directory: write stint-<UTC time>.backup there, and once it is verified, delete all but the newest N such files." placeholder:"N"`

	Access
	Config string `help:"YAML file of the server, to read --dir, its address and its password from." placeholder:"FILE"`
}

// Help returns the long description for --help.
func (*backupCommand) Help() string {
	return "Without --from and --dir, a running server is found as stint call finds it: by STINT_ADDR or the file of --config. " +
		"With - for FILE, messages go to the standard error, and the backup is verified in TMPDIR before it is written."
}

// Validate checks the command-line values after parsing.
func (c *backupCommand) Validate() error {
	switch {
	case c.Keep != nil && *c.Keep == 0:
		return cli.Invalid("keep", "0 is out of range: want 1 or more")
	case c.Keep != nil && c.File == standardStream:
		return cli.Invalid("keep", "requires FILE to be a directory, not - (the standard output)")
	}
	return c.Access.validate()
}

func (c *backupCommand) run(p *cli.Process) error {
	switch {
	case c.File == standardStream:
		return c.backUpToStdout(p)
	case c.Keep != nil:
		return c.backUpToDir(p)
	}
	copied, err := c.backUpToFile(p, c.File)
	if err != nil {
		return err
	}
	return copied.printSummary(p.Stdout, c.File)
}

// backUpToStdout verifies the backup in a temporary file, and only then copies it to stdout.
func (c *backupCommand) backUpToStdout(p *cli.Process) error {
	if cli.IsTerminal(p.Stdout) {
		return errors.New("the standard output is a terminal, which would alter the backup: redirect it to a file, and run kubectl exec or docker exec without -t")
	}
	tmp, err := newScratchDir(c.Dir)
	if err != nil {
		return err
	}
	defer tmp.remove()
	copied, err := c.backUpToFile(p, tmp.path("backup"))
	if err != nil {
		return err
	}
	f, err := os.Open(tmp.path("backup"))
	if err != nil {
		return err
	}
	defer f.Close()
	tmp.remove() // do not rely on the defer: SIGPIPE kills this process if the reader closes the pipe
	if _, err := io.Copy(p.Stdout, f); err != nil {
		return fmt.Errorf("write the backup: %w", err)
	}
	return copied.printSummary(p.Stderr, "the standard output")
}

// backUpToDir adds a backup to a directory, and only then deletes old ones.
func (c *backupCommand) backUpToDir(p *cli.Process) error {
	dir := backupDir(c.File)
	if err := dir.createAndRemoveUnfinished(); err != nil {
		return err
	}
	dest := dir.pathAt(time.Now())
	copied, err := c.backUpToFile(p, dest)
	if err != nil {
		return err
	}
	return errors.Join(copied.printSummary(p.Stdout, dest), dir.prune(p.Stdout, dest, *c.Keep))
}

// backupResult describes a backup that was made.
type backupResult struct {
	source, details string
	file            persist.BackupInfo // set only for the backup of a stopped server
}

func (c backupResult) printSummary(w io.Writer, dest string) error {
	_, err := fmt.Fprintf(w, "copied %s to %s and verified it: %s\n", c.source, dest, c.details)
	return errors.Join(err, printJournalWarning(w, c.file))
}

// printJournalWarning prints a warning if the backup may lack the last changes before a crash.
func printJournalWarning(w io.Writer, info persist.BackupInfo) (err error) {
	if info.Warning != "" {
		_, err = fmt.Fprintf(w, "warning: %s (latest decision %s)\n", info.Warning, time.Unix(0, info.Latest).UTC().Format(time.RFC3339))
	}
	return err
}

// backUpToFile writes a verified backup to dest.
//
// Without --from or --dir, the environment or the config file may set both a directory and an address, as in the
// container image. The directory is preferred if it holds an unlocked state file. Its server is then stopped, so
// any server at the address must be a different one.
func (c *backupCommand) backUpToFile(p *cli.Process, dest string) (backupResult, error) {
	if c.From != nil {
		server, err := c.endpointAt(p, "from", c.From...)
		if err != nil {
			return backupResult{}, err
		}
		return downloadBackup(server, dest, p.Stderr)
	}
	if c.command.Typed("dir") != nil {
		return backUpStoppedServer(c.Dir, dest)
	}
	if holds, _ := persist.ScanDir(c.Dir); holds.State {
		if done, err := backUpStoppedServer(c.Dir, dest); !errors.Is(err, persist.ErrLocked) {
			return done, err
		}
	}
	switch server, err := c.configuredEndpoint(p, "from"); {
	case err != nil:
		return backupResult{}, err
	case server != nil:
		return downloadBackup(server, dest, p.Stderr)
	}
	return backUpStoppedServer(c.Dir, dest)
}

// backUpStoppedServer copies the state in the directory of a stopped server.
func backUpStoppedServer(dir, dest string) (backupResult, error) {
	holds, _ := persist.ScanDir(dir) // persist.Backup reports an unreadable directory
	if err := checkReadableOffline(holds, dir); err != nil {
		return backupResult{}, err
	}
	info, err := persist.Backup(dir, dest)
	if errors.Is(err, persist.ErrLocked) {
		err = fmt.Errorf("%w, or copy it while it runs with --from ADDR", err)
	}
	return backupResult{info.Source, fmt.Sprintf("%d bytes, %d changes, last flush %s", info.Bytes, info.Changes, info.Saved.UTC().Format(time.RFC3339)), info}, err
}

// beginBackup asks the addresses in turn for a backup, and leaves e with the one that has begun it. It also skips a
// node that responds but has no backup to give, such as one that is cut off from its leader. A rejected login ends
// the search, because the other nodes have the same users.
func (e *endpoint) beginBackup(stderr io.Writer) (q *respClient, err error) {
	if len(e.Addr) == 1 {
		return e.connectAndSend(wholeStateTimeout, "RAFT", "BACKUP")
	}
	if e.User != "" { // the PING logs in too
		if err := e.inheritPassword(); err != nil {
			return nil, err
		}
	}
	_, err = e.selectAddress(stderr, func(remote *Remote) error {
		pinged, err := remote.connectAndPing() // without it, a frozen node would take all of wholeStateTimeout
		if err != nil {
			return err
		}
		_ = pinged.Conn.Close()
		node := endpoint{Remote: *remote, inherit: e.inherit}
		q, err = node.connectAndSend(wholeStateTimeout, "RAFT", "BACKUP")
		reply, replied := errors.AsType[replyError](err)
		if replied && !slices.Contains([]string{"NOAUTH", "WRONGPASS", "NOPERM"}, errorCode(reply)) {
			return errors.New(string(reply)) // selectAddress would stop at a replyError
		}
		return err
	})
	return q, err
}

// downloadBackup copies the state of a running server or cluster.
func downloadBackup(server *endpoint, dest string, stderr io.Writer) (none backupResult, err error) {
	if _, err := os.Lstat(dest); err == nil {
		return none, fileExistsError(dest)
	}
	q, err := server.beginBackup(stderr)
	if replyErr := replyError(""); errors.As(err, &replyErr) {
		return none, fmt.Errorf("the server at %s rejected the backup request: %s", server, replyErr.withAdvice())
	} else if err != nil {
		return none, err
	}
	defer q.Conn.Close()
	out, err := os.CreateTemp(filepath.Dir(dest), filepath.Base(dest)+".*.new")
	if err != nil {
		return none, fmt.Errorf("create the backup: %w", err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	syncing := persist.NewSyncingWriter(out) // sync as we write, because the server's Raft log may share this disk
	size := int64(0)
	for {
		part, err := q.callTransferStep(partTimeout, "RAFT", "BACKUP", "READ")
		if errors.Is(err, errNil) {
			break
		}
		if err != nil {
			return none, fmt.Errorf("read the backup from %s: %w", server, err)
		}
		if _, err := io.WriteString(syncing, part); err != nil {
			return none, fmt.Errorf("write the backup: %w", err)
		}
		size += int64(len(part))
	}
	if !isClusterBackup(out) {
		info, err := persist.FinishBackup(out, dest)
		if err != nil {
			return none, fmt.Errorf("the backup failed verification: %w", err)
		}
		return backupResult{source: "the state of the server at " + server.String(), details: fmt.Sprintf("%d bytes, %d keys, %s", size, info.Changes, formatLatestDecision(info.Latest))}, nil
	}
	info, err := finishClusterBackup(out, dest)
	switch {
	case err != nil:
		return none, err
	case info.Set != nil:
		return backupResult{source: "the state of " + formatShardCount(&info), details: fmt.Sprintf("%d bytes, %d keys, %s", size, info.Keys, formatLatestDecision(info.Latest))}, nil
	}
	return backupResult{source: "the state of cluster " + info.Cluster, details: fmt.Sprintf("%d bytes, %d keys, up to entry %d, %s", size, info.Keys, info.Index, formatLatestDecision(info.Latest))}, nil
}

func formatLatestDecision(unixNs int64) string {
	return "latest decision " + time.Unix(0, unixNs).UTC().Format(time.RFC3339)
}

func fileExistsError(path string) error {
	return fmt.Errorf("%s already exists, and is not replaced", path)
}

// finishClusterBackup syncs and verifies the temporary file f, and publishes it as dest.
func finishClusterBackup(f *os.File, dest string) (info cluster.BackupInfo, err error) {
	if err := f.Sync(); err != nil {
		return info, fmt.Errorf("write the backup: %w", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return info, err
	}
	if info, err = cluster.CheckBackup(f); err != nil {
		return info, fmt.Errorf("the backup failed verification: %w", err)
	}
	err = persist.Publish(f.Name(), dest)
	if errors.Is(err, fs.ErrExist) {
		return info, fileExistsError(dest)
	}
	if err != nil {
		return info, fmt.Errorf("move the backup to its final name: %w", err)
	}
	return info, nil
}

// isClusterBackup reports whether f begins with cluster.BackupMagic.
func isClusterBackup(f *os.File) bool {
	begin := make([]byte, len(cluster.BackupMagic))
	n, _ := f.ReadAt(begin, 0)
	return string(begin[:n]) == cluster.BackupMagic
}
