//go:build !linux

package snapshot

import "os"

// isOpenElsewhere returns false, because the check is not implemented on this platform.
func isOpenElsewhere(*os.File) bool { return false }
