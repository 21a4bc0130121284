//go:build !stintbugs

package seeded

// FromEnv ignores the environment in this build.
func FromEnv() Switch { return Switch{} }

// Has reports whether a bug is turned on, which is never so in this build.
func (Switch) Has(Bug) bool { return false }
