// Package raftlog stores Raft's entries and votes. Votes are in the bbolt file raft.db, and entries are there too
// or in a write-ahead log (WAL). persist.Log is its public name.
//
//   - log.go: appending, reading and deleting entries, in either store
//   - log_*.go: opening, verifying, votes (the stable store), checksums in raft.db, failed writes, and conversion between the stores
//   - wal.go, wal_*.go: the WAL, with its format, segment files, cache, and recovery on opening
//
// # raft.db
//
// raft.db is raft-boltdb's file, with these changes:
//
//   - Entries and votes have checksums, which are verified at startup. A node that forgot its vote could vote twice.
//   - An empty or truncated log is rejected. A new log is renamed into place only when it is complete, so such a file
//     has lost data.
//   - With entries in bbolt, at most 256 entries or 1 MiB are deleted at a time, because a deletion blocks appends.
//   - With entries in bbolt, the freelist is not synced, because after a snapshot it takes longer to write than an
//     entry. bbolt then scans the file for free pages right after it was verified, and a read error at that moment
//     crashes the process. The state file does sync its freelist.
//
// # The WAL
//
// An append to the WAL is one pwrite and one fdatasync, however many entries it has (group commit). Segments are
// zero-filled in the background, so the sync writes no metadata. They grow from 256 KiB to 4 MiB and are deleted
// whole, so the first, the last and the spare segment hold at most 12 MiB of unused space. A rotation or truncation
// is one update of the manifest, which lists the segments. Entries are never overwritten.
//
// Open drops an incomplete last append as a torn write. It rejects a WAL in these cases:
//
//   - A segment is missing, empty, truncated, zeroed or of another log.
//   - There are segments without raft.db, or a written segment is newer than the manifest.
//   - A bad entry lies within the range that the manifest records. After a clean shutdown, that is every entry.
//   - A bad entry is followed by the header of a later append.
//
// Telling corruption within the last append from a torn write would take a second fsync for each append.
//
// A conversion between the two stores writes and verifies a copy, and then renames the copy's raft.db over the old
// one. The next start deletes the remains of the other log.
package raftlog
