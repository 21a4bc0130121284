package boltdb

import "os"

// UnlockAndClose unlocks and closes a file. A closed handle has no lock.
func UnlockAndClose(f *os.File) { f.Close() }
