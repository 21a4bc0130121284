//go:build !linux

package memcap

// rlimits reports no limits, because systems other than Linux differ in which mappings these limits count.
func rlimits() (data, space int64) { return 0, 0 }
