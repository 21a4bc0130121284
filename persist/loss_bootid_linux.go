package persist

import (
	"os"
	"strings"
)

// bootID returns the kernel's boot ID, or "" if it is unknown. A container shares both the boot ID and the page
// cache with its host.
func bootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
