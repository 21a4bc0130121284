//go:build !linux

package introspect

// residentBytes is the resident set of the process, or 0 if it is unknown.
func residentBytes() int64 { return 0 }
