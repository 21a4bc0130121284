//go:build !linux

package systemd

// monotonicMicros is 0: the service managers of other systems do not ask for it.
func monotonicMicros() int64 { return 0 }
