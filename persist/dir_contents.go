package persist

import "github.com/stint-dev/stint/persist/internal/datadir"

// Contents says which states a data directory holds. A server can start with one of them.
type Contents struct {
	State     bool // state.db: of a server with durability interval
	RaftLog   bool // raft.db or segments in raft.wal: of a node with durability strict
	Snapshots bool // they belong to the log
	Import    bool // import.stint: the restored backup of a cluster, which no node has started with yet
}

// ScanDir looks into a data directory. One that does not exist holds nothing.
func ScanDir(dir string) (c Contents, err error) {
	found, err := datadir.Scan(dir)
	return Contents(found), err
}
