package tools

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/persist"
)

// inspectCommand is `stint inspect FILE`.
type inspectCommand struct {
	File string `arg:"" help:"State file, backup, or directory of the state. No server may be using it." example:"./stint-data"`
	Keys bool   `help:"Also list every key with its state, one a line."`
}

func (c *inspectCommand) run(w io.Writer) error {
	path := c.File
	holds, _ := persist.ScanDir(path) // an error comes again, and a file holds nothing
	if restored := filepath.Join(path, cluster.ImportFile); holds == (persist.Contents{Import: true}) {
		path = restored
	} else if err := copyable(holds, path); err != nil {
		return err
	}
	if done, err := inspectClusterBackup(path, w); done {
		return err
	}
	return persist.Inspect(path, w, persist.InspectOptions{Keys: c.Keys})
}

// inspectClusterBackup describes a backup of a cluster; done is false if path is
// something else.
func inspectClusterBackup(path string, w io.Writer) (done bool, err error) {
	// To open a pipe would wait for who writes into it.
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return false, nil
	}
	defer f.Close()
	if !isClusterBackup(f) {
		return false, nil
	}
	info, err := cluster.CheckBackup(bufio.NewReader(f))
	if err != nil {
		return true, fmt.Errorf("%s: %w", path, err)
	}
	loans := ""
	if info.LoanKeys > 0 {
		loans = fmt.Sprintf("keys with loans   %d\n", info.LoanKeys)
	}
	_, err = fmt.Fprintf(w, "%s is the backup of a cluster, and whole\ncluster           %s\nkeys              %d\n%sbytes of keys     %d\nlast entry        %d\nlatest decision   %s\n"+
		"format level      %d\nverified          yes: every checksum and every record\n",
		path, info.Cluster, info.Keys, loans, info.Bytes, info.Index, time.Unix(0, info.Latest).UTC().Format(time.RFC3339Nano), info.FormatLevel)
	return true, err
}

// copyable returns a sentence if the directory holds a state that cannot be read from it,
// but elsewhere.
func copyable(c persist.Contents, dir string) error {
	switch {
	case c.RaftLog || c.Snapshots:
		return fmt.Errorf("the directory %s is that of a node with durability strict, whose state only the running server can give: stint backup FILE --from ADDR copies it, and stint inspect FILE shows the copy", dir)
	case c.Import:
		return fmt.Errorf("the directory %s holds a restored backup that no server has begun with yet: copy the file %s", dir, filepath.Join(dir, cluster.ImportFile))
	}
	return nil
}
