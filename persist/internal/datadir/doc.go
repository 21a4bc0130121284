// Package datadir defines the layout of a data directory. It keeps a store from starting empty in a directory that
// holds another store's files.
//
// names.go has the file names. contents.go creates and scans a directory, and rejects one with the wrong kind of
// state.
package datadir
