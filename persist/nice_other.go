//go:build !linux

package persist

// background calls f. Only on Linux does a thread have a priority of its own.
func background(f func()) { f() }
