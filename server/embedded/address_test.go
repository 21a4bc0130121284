package embedded

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestAnAddressInUseIsExplained(t *testing.T) {
	tcp := func(cause error) error {
		return fmt.Errorf("open the listener: %w", &net.OpError{
			Op: "listen", Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 6390}, Err: os.NewSyscallError("bind", cause),
		})
	}
	for _, x := range []struct {
		err  error
		want []string
	}{
		{tcp(syscall.EADDRINUSE), []string{"cannot listen on 127.0.0.1:6390: address already in use: stop the program that listens there", "6390", "choose another address with --addr"}},
		{tcp(syscall.EACCES), []string{"choose a port of 1024 or above"}},
		{tcp(syscall.EADDRNOTAVAIL), []string{"an address of this machine"}},
		{tcp(syscall.ENOBUFS), []string{"cannot listen on 127.0.0.1:6390: no buffer space"}},
		{&net.OpError{Op: "listen", Net: "unix", Addr: &net.UnixAddr{Net: "unix", Name: "/x"}, Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}, []string{"cannot listen on unix:/x", "choose another address with --addr"}},
		{errors.New("another"), []string{"another"}},
	} {
		got := listenError(x.err, "addr")
		for _, want := range x.want {
			if !strings.Contains(got.Error(), want) || strings.Contains(got.Error(), "bind") {
				t.Errorf("%v is worded %q, want %q", x.err, got, want)
			}
		}
	}
	if listenError(nil, "addr") != nil {
		t.Error("no error is one")
	}
}
