package boltdb

import (
	"syscall"

	bolt "go.etcd.io/bbolt"
)

// dropResidentPages removes the first size bytes of bbolt's memory map from the resident set, with MADV_DONTNEED.
// That range must be mapped. The pages stay in the page cache, and the next read costs a page fault. bbolt never
// writes through the map, so no data is lost.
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
