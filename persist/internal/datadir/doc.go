// Package datadir knows the layout of a data directory, so that no store starts empty beside the files of another.
//
// names.go has the file names. contents.go creates and scans a directory, and rejects one with the wrong kind of state.
package datadir
