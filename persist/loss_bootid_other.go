//go:build !linux && !darwin

package persist

// bootID is unknown here, so every crash may have been that of the host.
func bootID() string { return "" }
