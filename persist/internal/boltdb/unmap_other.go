//go:build !linux

package boltdb

import bolt "go.etcd.io/bbolt"

// dropResidentPages is a no-op on this platform. The OS evicts clean pages when it needs memory.
func dropResidentPages(*bolt.DB, int64) error { return nil }
