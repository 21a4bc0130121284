//go:build !linux

package boltdb

import bolt "go.etcd.io/bbolt"

// dropResidentPages does nothing here: the system drops pages that were read when it needs the memory.
func dropResidentPages(*bolt.DB, int64) error { return nil }
