package tools

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/rules"
)

// inspectCommand is `stint inspect FILE`.
type inspectCommand struct {
	File string `arg:"" help:"State file, backup, or directory of the state. No server may be using it." example:"./stint-data"`
	Keys bool   `help:"Also list every key with its state, one a line."`
}

func (c *inspectCommand) run(w io.Writer) error {
	path := c.File
	holds, _ := persist.ScanDir(path) // empty if path is a file; verifyBackup reports an unreadable path
	if restored := filepath.Join(path, cluster.ImportFile); holds == (persist.Contents{Import: true}) {
		path = restored
	} else if err := checkReadableOffline(holds, path); err != nil {
		return err
	}
	info, err := verifyBackup(path, w, c.Keys)
	if info != nil {
		_, err = io.WriteString(w, describeClusterBackup(path, info))
	}
	return err
}

// verifyBackup checks every byte of a backup. For a cluster backup, it returns the backup's metadata. For a single
// server's state file, it writes a description to w and returns nil.
func verifyBackup(path string, w io.Writer, keys bool) (*cluster.BackupInfo, error) {
	info, err := checkClusterBackup(path)
	if err == nil && info == nil {
		err = persist.Inspect(path, w, persist.InspectOptions{Keys: keys, Revision: revisionDescriber{}})
	}
	if err == nil {
		return info, nil
	}
	if cause := diagnoseMangledBackup(path); cause != "" {
		err = fmt.Errorf("%s %s", path, cause)
	}
	return nil, err
}

// checkClusterBackup verifies the backup of a cluster. It returns nil if path is something else.
func checkClusterBackup(path string) (*cluster.BackupInfo, error) {
	// Skip anything but regular files, because opening a named pipe blocks until it has a writer.
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, nil
	}
	defer f.Close()
	if !isClusterBackup(f) {
		return nil, nil
	}
	info, err := cluster.CheckBackup(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &info, nil
}

func describeClusterBackup(path string, info *cluster.BackupInfo) string {
	var b strings.Builder
	line := func(name string, value any) { fmt.Fprintf(&b, "%-18s%v\n", name, value) }
	latest := func(info *cluster.BackupInfo) string { return time.Unix(0, info.Latest).UTC().Format(time.RFC3339Nano) }
	switch {
	case info.Set != nil:
		fmt.Fprintf(&b, "%s is the backup of a cluster with %s, and is intact\n", path, formatShardCount(info))
	case info.Shard != 0:
		fmt.Fprintf(&b, "%s is shard %d of a restored backup, and is intact\n", path, info.Shard)
		line("slots", info.Slots)
	default:
		fmt.Fprintf(&b, "%s is the backup of a cluster, and is intact\n", path)
		line("cluster", info.Cluster)
	}
	line("keys", info.Keys)
	if info.LoanKeys > 0 {
		line("keys with loans", info.LoanKeys)
	}
	if info.Receipts > 0 {
		line("receipts", info.Receipts)
	}
	if info.Histories > 0 {
		line("usage histories", info.Histories)
	}
	if info.Granted > 0 {
		line("keys with grants", info.Granted)
	}
	line("bytes of keys", info.Bytes)
	if info.Set == nil && info.Shard == 0 {
		line("last entry", info.Index)
	}
	line("latest decision", latest(info))
	if text := rules.DescribeRevision(info.Attachments); text != "" {
		line("revision", text)
	}
	line("format level", info.FormatLevel)
	if info.Set == nil {
		line("verified", "yes: every checksum and every record")
		return b.String()
	}
	line("verified", "yes: every checksum and every record, and one owner for each slot")
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nSHARD\tCLUSTER\tSLOTS\tKEYS\tBYTES\tLAST ENTRY\tLATEST DECISION")
	for _, s := range info.Set.Shards {
		fmt.Fprintf(table, "%d\t%s\t%d\t%d\t%d\t%d\t%s\n", s.Shard, s.Cluster, s.Slots, s.Keys, s.Bytes, s.Index, latest(&s))
	}
	_ = table.Flush() // writes to a strings.Builder cannot fail
	return b.String()
}

// formatShardCount returns "1 shard" or "N shards". info.Set must not be nil.
func formatShardCount(info *cluster.BackupInfo) string {
	if n := len(info.Set.Shards); n != 1 {
		return fmt.Sprint(n, " shards")
	}
	return "1 shard"
}

// checkReadableOffline returns an error if the directory holds a Raft node's state or a restored backup, rather
// than a state file. The error says how to get the state instead.
func checkReadableOffline(c persist.Contents, dir string) error {
	switch {
	case c.RaftLog || c.Snapshots:
		return fmt.Errorf("the directory %s belongs to a node with durability strict, whose state can be read only from the running server: stint backup FILE --from ADDR copies it, and stint inspect FILE shows the copy", dir)
	case c.Import:
		return fmt.Errorf("the directory %s holds a restored backup that no server has loaded yet: copy the file %s", dir, filepath.Join(dir, cluster.ImportFile))
	}
	return nil
}

type revisionDescriber struct{}

func (revisionDescriber) Describe(a *policy.Attachments) string { return rules.DescribeRevision(a) }
