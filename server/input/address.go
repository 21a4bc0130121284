package input

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

// The prefixes of an address that is not plain TCP.
const (
	TLSPrefix  = "tls:"
	UnixPrefix = "unix:"
)

// IsTLS reports whether addr names a TLS listener.
func IsTLS(addr string) bool { return strings.HasPrefix(addr, TLSPrefix) }

// IsUnix reports whether addr names a unix socket.
func IsUnix(addr string) bool { return strings.HasPrefix(addr, UnixPrefix) }

// CheckAddr accepts host:port, tls:host:port and unix:/path. The port must be numeric.
func CheckAddr(a string) error {
	if path, ok := strings.CutPrefix(a, UnixPrefix); ok {
		if path == "" {
			return fmt.Errorf("%q has no path: want unix:/path", a)
		}
		// Some kernels truncate a longer socket path and others reject it. 103 bytes is the lowest limit across
		// systems.
		if len(path) > 103 {
			return fmt.Errorf("the path of %q is longer than the unix socket limit of 103 bytes", a)
		}
		return nil
	}
	if bare, ok := strings.CutPrefix(a, TLSPrefix); ok {
		if _, _, err := net.SplitHostPort(bare); err != nil {
			return fmt.Errorf("%q is not an address: want tls:host:port, like tls:127.0.0.1:6390", a)
		}
		return CheckHostPort(bare)
	}
	return CheckHostPort(a)
}

// CheckHostPort accepts host:port with a numeric port.
func CheckHostPort(a string) error {
	_, port, err := net.SplitHostPort(a)
	if err != nil {
		return fmt.Errorf("%q is not an address: want host:port, like 127.0.0.1:6390, or unix:/path", a)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || (port != strconv.FormatUint(n, 10)) {
		return fmt.Errorf("%q has no port number in the range 0 to 65535", a)
	}
	return nil
}
