package snapshot

import "os"

// unlinkFile only deletes the file, because Windows cannot keep it open meanwhile.
func unlinkFile(path string) (orphan *os.File, size int64, err error) { return nil, 0, os.Remove(path) }
