//go:build !stintbugs

package engine

func hasBug(seededBug) bool { return false }
