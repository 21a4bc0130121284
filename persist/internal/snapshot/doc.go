// Package snapshot stores Raft's snapshots, one file each, as opaque data. persist.Snapshots is its public name.
//
//   - store.go: listing snapshots, and choosing those from which the log continues without a gap
//   - format.go: the file's name, header and chunks
//   - write.go, read.go: writing and reading one snapshot
//   - remove*.go: retention, and freeing old files
//
// A snapshot shares the disk and the processors with commits. So it is fsynced after each MiB, its writer pauses
// between chunks, and an old snapshot is unlinked and then freed in steps; see package durable. A pause lasts at
// most 2 ms for a chunk, so a snapshot ends in time for the log to be truncated. The file is a bbolt database, but
// bbolt does not write it, because bbolt would allocate as much memory as the snapshot's size.
package snapshot
