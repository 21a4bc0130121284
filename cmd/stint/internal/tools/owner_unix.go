//go:build unix

package tools

import (
	"os"
	"syscall"
)

// ownsFile reports whether this process runs as the owner of a file. It also returns true if the file cannot be
// found, so that opening the file reports the error.
func ownsFile(path string) bool {
	info, err := os.Stat(path)
	return err != nil || int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}
