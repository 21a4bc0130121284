package boltdb

import (
	"syscall"

	bolt "go.etcd.io/bbolt"
)

// dropResidentPages removes the pages of the first size bytes of the file, which must be mapped, from the resident set of
// this process. They stay in the system's cache, and reading one again costs a page fault. bbolt only reads
// through its map, so nothing is lost.
func dropResidentPages(db *bolt.DB, size int64) error {
	at := db.Info().Data
	n := uintptr(size) &^ (uintptr(syscall.Getpagesize()) - 1)
	if n == 0 {
		return nil
	}
	if _, _, e := syscall.Syscall(syscall.SYS_MADVISE, at, n, syscall.MADV_DONTNEED); e != 0 {
		return e
	}
	return nil
}
