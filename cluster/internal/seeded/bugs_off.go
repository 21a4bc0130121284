//go:build !stintbugs

package seeded

// FromEnv ignores the environment in this build.
func FromEnv() Switch { return Switch{} }

// Has always returns false in this build.
func (Switch) Has(Bug) bool { return false }
