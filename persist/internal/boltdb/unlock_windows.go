package boltdb

import "os"

// UnlockAndClose closes a file. On Windows, that also releases its lock.
func UnlockAndClose(f *os.File) { f.Close() }
