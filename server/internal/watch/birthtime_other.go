//go:build !linux

package watch

import "os"

// birthTime returns 0 for unknown. APFS and NTFS give a new file a new ID, so they need no birth time.
func birthTime(*os.File) int64 { return 0 }
