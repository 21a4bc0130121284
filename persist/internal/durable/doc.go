// Package durable makes files and their names survive a power loss.
//
//   - disk.go: the system calls that tests replace, and new directories
//   - rename.go: renames, each followed by an fsync of the directory (syncdir_*.go)
//   - largefile.go: writing and freeing a large file in steps, so that the Raft log does not wait
package durable
