//go:build !linux

package memcap

// rlimits returns none: other systems differ in which mappings these limits count.
func rlimits() (data, space int64) { return 0, 0 }
