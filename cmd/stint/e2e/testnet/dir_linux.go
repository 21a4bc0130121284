package testnet

import "syscall"

// memoryDir returns /dev/shm, unless it is as small as a container's default of 64 MiB.
func memoryDir() string {
	const dir, writable = "/dev/shm", 2
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < 1<<30 || syscall.Access(dir, writable) != nil {
		return ""
	}
	return dir
}
