//go:build !linux

package snapshot

import "os"

// isOpenElsewhere is unknown on this system.
func isOpenElsewhere(*os.File) bool { return false }
