//go:build unix

package testnet

import (
	"fmt"
	"runtime"
	"syscall"
	"testing"
)

// Addr returns a loopback address that belongs to the test until it ends. Servers can listen there again and again,
// and while none does, connections are refused.
//
// A socket that is bound but does not listen holds the port. The kernel then gives it to nobody who asks for any port,
// but lets a listener with SO_REUSEADDR bind it, as those of Go and Redis have.
func Addr(t testing.TB) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("reserve a port: %v", err)
		}
	}
	syscall.ForkLock.RLock() // no child may inherit the socket
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	check(err)
	t.Cleanup(func() { _ = syscall.Close(fd) })
	holder := &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}
	if runtime.GOOS != "linux" {
		holder.Addr = [4]byte{} // the BSDs share a port only between the wildcard and another address
	}
	check(syscall.Bind(fd, holder))
	// Only after the bind, or the kernel might choose a port that another test holds in the same way.
	check(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	bound, err := syscall.Getsockname(fd)
	check(err)
	return fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
}
