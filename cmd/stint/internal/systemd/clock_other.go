//go:build !linux

package systemd

// monotonicMicros returns 0, because service managers on systems other than Linux do not need the monotonic time.
func monotonicMicros() int64 { return 0 }
