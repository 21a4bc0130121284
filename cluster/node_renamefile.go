package cluster

import "os"

// renameFile renames a file of the node's directory as durably as log keeps its next write.
func renameFile(log LogStore, source, dest string) error {
	if disk, ok := log.(interface{ RenameFile(string, string) error }); ok {
		return disk.RenameFile(source, dest)
	}
	return os.Rename(source, dest) // a log in memory survives no power loss either
}
