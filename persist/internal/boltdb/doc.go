// Package boltdb opens bbolt databases so that a corrupt file or a failing disk causes an error instead of a crash.
// Package boltfile, in contrast, reads and builds bbolt's file format without bbolt.
//
//   - db.go: opening, transactions and closing
//   - key.go: indexes as keys
//   - unlock_*.go, unmap_*.go: releasing bbolt's file lock and mapped pages
package boltdb
