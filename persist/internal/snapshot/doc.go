// Package snapshot stores Raft's snapshots, one file each, without knowing what they contain. persist.Snapshots is its
// public wrapper.
//
//   - store.go: listing snapshots, and choosing those that the log continues
//   - format.go: the file's name, head and chunks
//   - write.go, read.go: writing and reading one snapshot
//   - remove*.go: retention, and freeing old files
//
// A snapshot shares the disk and the processors with commits. So it is synced after each MiB, its writer pauses between
// chunks, and an old one is freed in steps after it has lost its name; see package durable. A pause lasts at most 2 ms
// for a chunk, so a snapshot ends in time for the log to be cut. The file is a bbolt database, but bbolt
// does not write it, because that would leave as much garbage as the snapshot is large.
package snapshot
