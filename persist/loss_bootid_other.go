//go:build !linux && !darwin

package persist

// bootID returns "" on this platform, so every crash is treated as a possible host crash.
func bootID() string { return "" }
