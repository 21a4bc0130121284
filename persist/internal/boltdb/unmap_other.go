//go:build !linux

package boltdb

import bolt "go.etcd.io/bbolt"

// unmap does nothing here: the system drops pages that were read when it needs the memory.
func unmap(*bolt.DB, int64) error { return nil }
