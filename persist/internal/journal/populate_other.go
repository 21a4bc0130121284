//go:build !linux

package journal

func (b block) prefault() {}
