package cluster

import "os"

// renameFile renames a file in the data directory. It uses the log's RenameFile method if there is one, so that the
// rename is as durable as the next log write.
func renameFile(log LogStore, source, dest string) error {
	if disk, ok := log.(interface{ RenameFile(string, string) error }); ok {
		return disk.RenameFile(source, dest)
	}
	return os.Rename(source, dest) // an in-memory log is not durable, so the rename need not be
}
