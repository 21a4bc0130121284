package snapshot

import "os"

// unlinkFile deletes path and returns no open file, because Windows cannot delete a file that is open.
func unlinkFile(path string) (orphan *os.File, size int64, err error) { return nil, 0, os.Remove(path) }
