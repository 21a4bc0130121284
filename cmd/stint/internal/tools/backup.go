package tools

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/transport"
)

// backupCommand is `stint backup FILE`. The backup of a cluster is a stream as its
// snapshots are, or a container of one for each shard; that of a single server is a state file.
type backupCommand struct {
	File string  `arg:"" help:"File to write. It must not exist yet." example:"./backup.db"`
	Dir  string  `help:"Directory of the stopped server." default:"./stint-data" placeholder:"DIR"`
	From *string `help:"Copy from a running server or cluster at this address: host:port, tls:host:port or unix:/path. --dir is ignored." placeholder:"ADDR"`

	User         string `help:"With --from: user of the server's --aclfile." placeholder:"NAME"`
	PasswordFile string `help:"With --from: file whose first line is the password." placeholder:"FILE"`
	Cacert       string `help:"With --from: PEM file of the CAs that may have signed the server's certificate." placeholder:"FILE"`
	Cert         string `help:"With --from: PEM file of a certificate to show to the server." placeholder:"FILE"`
	Key          string `help:"With --from: PEM file of the key of --cert." placeholder:"FILE"`
	Config       string `help:"YAML file of the server, to read --dir from." placeholder:"FILE"`
}

func (c *backupCommand) run(w io.Writer) error {
	if c.From != nil {
		return c.online(w)
	}
	holds, _ := persist.ScanDir(c.Dir) // an error comes again
	if err := copyable(holds, c.Dir); err != nil {
		return err
	}
	info, err := persist.Backup(c.Dir, c.File)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "copied %s to %s and verified it: %d bytes, %d changes, last flush %s\n",
		info.Source, c.File, info.Bytes, info.Changes, info.Saved.UTC().Format(time.RFC3339))
	return errors.Join(err, warnOfJournal(w, info))
}

// warnOfJournal says so if a copy may lack the last changes before a crash.
func warnOfJournal(w io.Writer, info persist.BackupInfo) (err error) {
	if info.Warning != "" {
		_, err = fmt.Fprintf(w, "warning: %s (latest decision %s)\n", info.Warning, time.Unix(0, info.Latest).UTC().Format(time.RFC3339))
	}
	return err
}

// partTimeout bounds the wait for one part of a backup; the first comes when the
// server has taken a snapshot.
const partTimeout = 5 * time.Minute

// online copies the state of a running server or cluster.
func (c *backupCommand) online(w io.Writer) error {
	r := Remote{Addr: []string{*c.From}, User: c.User, RequirepassFile: c.PasswordFile, Cacert: c.Cacert, Cert: c.Cert, Key: c.Key, Timeout: 10 * time.Second}
	if err := r.adoptURL(); err != nil {
		return cli.Invalid("from", err.Error())
	}
	from := r.Addr[0]
	if err := transport.CheckAddr(from); err != nil {
		return cli.Invalid("from", err.Error())
	}
	if _, err := os.Lstat(c.File); err == nil {
		return errTaken(c.File)
	}
	q, err := r.connect()
	if err != nil {
		return err
	}
	defer q.nc.Close()
	ask := func(words ...string) (string, error) {
		_ = q.nc.SetDeadline(time.Now().Add(partTimeout))
		return q.do(words...)
	}
	if _, err := ask("RAFT", "BACKUP"); err != nil {
		return fmt.Errorf("the server at %s gives no backup: %w", from, err)
	}
	out, err := os.CreateTemp(filepath.Dir(c.File), filepath.Base(c.File)+".*.new")
	if err != nil {
		return fmt.Errorf("create the backup: %w", err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	size := int64(0)
	for {
		part, err := ask("RAFT", "BACKUP", "READ")
		if errors.Is(err, errNil) {
			break
		}
		if err != nil {
			return fmt.Errorf("read the backup from %s: %w", from, err)
		}
		if _, err := io.WriteString(out, part); err != nil {
			return fmt.Errorf("write the backup: %w", err)
		}
		size += int64(len(part))
	}
	if !isClusterBackup(out) {
		info, err := persist.FinishBackup(out, c.File)
		if err != nil {
			return fmt.Errorf("the backup does not read as it was sent: %w", err)
		}
		_, err = fmt.Fprintf(w, "copied the state of the server at %s to %s and verified it: %d bytes, %d keys, latest decision %s\n",
			from, c.File, size, info.Changes, time.Unix(0, info.Latest).UTC().Format(time.RFC3339))
		return err
	}
	info, err := finishClusterBackup(out, c.File)
	if err != nil {
		return err
	}
	if info.Set != nil {
		_, err = fmt.Fprintf(w, "copied the state of %s to %s and verified it: %d bytes, %d keys, latest decision %s\n",
			countShards(&info), c.File, size, info.Keys, time.Unix(0, info.Latest).UTC().Format(time.RFC3339))
		return err
	}
	_, err = fmt.Fprintf(w, "copied the state of cluster %s to %s and verified it: %d bytes, %d keys, up to entry %d, latest decision %s\n",
		info.Cluster, c.File, size, info.Keys, info.Index, time.Unix(0, info.Latest).UTC().Format(time.RFC3339))
	return err
}

func errTaken(path string) error {
	return fmt.Errorf("there is a file or directory %s already, and it is not replaced", path)
}

// finishClusterBackup verifies what was written to f, and gives it its name.
func finishClusterBackup(f *os.File, dest string) (info cluster.BackupInfo, err error) {
	if err := f.Sync(); err != nil {
		return info, fmt.Errorf("write the backup: %w", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return info, err
	}
	if info, err = cluster.CheckBackup(f); err != nil {
		return info, fmt.Errorf("the backup does not read as it was sent: %w", err)
	}
	if err := os.Link(f.Name(), dest); err != nil {
		if errors.Is(err, fs.ErrExist) {
			return info, errTaken(dest)
		}
		if err := os.Rename(f.Name(), dest); err != nil {
			return info, fmt.Errorf("name the backup: %w", err)
		}
	}
	return info, nil
}

// isClusterBackup looks at the first bytes of a file.
func isClusterBackup(f *os.File) bool {
	begin := make([]byte, len(cluster.BackupMagic))
	n, _ := f.ReadAt(begin, 0)
	return string(begin[:n]) == cluster.BackupMagic
}
