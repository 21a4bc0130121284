package persist

import (
	"os"
	"strings"
)

// bootID identifies this run of the kernel, or is empty. Containers share it with their host, as they do the page cache.
func bootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
