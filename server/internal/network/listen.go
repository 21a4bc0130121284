package network

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/stint-dev/stint/server/input"
)

// TLSAddr is the address of a TLS listener.
type TLSAddr struct{ *net.TCPAddr }

// Network returns "tls".
func (TLSAddr) Network() string { return "tls" }

// FormatAddr formats a listener's address in the syntax of the options.
func FormatAddr(a net.Addr) string {
	if n := a.Network(); n == "unix" || n == "tls" {
		return n + ":" + a.String()
	}
	return a.String()
}

// Listen opens a listener: host:port for TCP, unix:/path for a unix socket. TCP connections use TCP_NODELAY, and
// send keepalive probes after an idle minute to detect dead clients.
//
// A unix socket's file gets mode 0700 regardless of the umask, so only the server's user can connect. (With a
// permissive umask, others can connect until the mode is changed.) A stale socket file from a killed server is
// removed. Listen fails if another process listens on the path, or if the file is not a socket. Closing the
// listener removes the file.
func Listen(ctx context.Context, addr string) (net.Listener, error) {
	if input.IsUnix(addr) {
		return listenUnix(ctx, strings.TrimPrefix(addr, input.UnixPrefix))
	}
	l, err := ListenTCP(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("open the listener %s: %w", addr, err)
	}
	return l, nil
}

func listenUnix(ctx context.Context, path string) (net.Listener, error) {
	if path == "" {
		return nil, errors.New("open the listener unix:: the path is missing, want unix:/path")
	}
	if err := removeStaleSocket(ctx, path); err != nil {
		return nil, fmt.Errorf("open the listener unix:%s: %w", path, err)
	}
	var config net.ListenConfig
	l, err := config.Listen(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("open the listener unix:%s: %w", path, err)
	}
	if err := os.Chmod(path, 0o700); err != nil {
		_ = l.Close()
		return nil, fmt.Errorf("open the listener unix:%s: %w", path, err)
	}
	return l, nil
}

// removeStaleSocket removes the socket at path if nobody listens on it.
func removeStaleSocket(ctx context.Context, path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Mode()&fs.ModeSocket == 0 {
		return errors.New("the path already exists and is not a socket")
	}
	dialer := net.Dialer{Timeout: time.Second}
	nc, err := dialer.DialContext(ctx, "unix", path)
	if err == nil {
		_ = nc.Close()
		return errors.New("the socket is in use by another process")
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("check whether the socket is in use: %w", err)
	}
	return os.Remove(path)
}
