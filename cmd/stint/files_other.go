//go:build !unix

package main

// openFileLimit is how many files this process may have open, 0 if unknown.
func openFileLimit() uint64 { return 0 }
