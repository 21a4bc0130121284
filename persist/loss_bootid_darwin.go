package persist

import "syscall"

// bootID returns the kernel's boot ID, or "" if it is unknown.
func bootID() string {
	id, _ := syscall.Sysctl("kern.bootsessionuuid")
	return id
}
