package persist

import "syscall"

// bootID identifies this run of the kernel, or is empty.
func bootID() string {
	id, _ := syscall.Sysctl("kern.bootsessionuuid")
	return id
}
