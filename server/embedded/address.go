package embedded

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/admin"
	"github.com/stint-dev/stint/server/internal/httpapi"
)

// tlsPrefix marks an address that is served over TLS.
const tlsPrefix = "tls:"

// webPort is an HTTP or gRPC address, with the name of the flag that sets it.
type webPort struct{ flag, addr string }

// decisionPorts returns the configured HTTP and gRPC ports that serve rate limit checks.
func (c *Config) decisionPorts() []webPort {
	return slices.DeleteFunc([]webPort{{"http-addr", c.HTTPAddr}, {"grpc-addr", c.GRPCAddr}}, func(p webPort) bool { return p.addr == "" })
}

// webPorts returns decisionPorts plus the admin port, if one is configured.
func (c *Config) webPorts() []webPort {
	if c.AdminAddr == "" {
		return c.decisionPorts()
	}
	return append(c.decisionPorts(), webPort{"admin-addr", c.AdminAddr})
}

// isExposedAddr reports whether other machines can connect to addr without a client certificate.
func (c *Config) isExposedAddr(addr string) bool {
	bare, secure := strings.CutPrefix(addr, tlsPrefix)
	host, _, err := net.SplitHostPort(bare)
	return err == nil && !input.IsUnix(addr) && !isLoopback(host) && (!secure || c.TLSCA == "")
}

func (c *Config) checkAddrs() error {
	for i, a := range c.Addrs {
		if err := input.CheckAddr(a); err != nil {
			return optionErrorf("addr", "%v", err)
		}
		if slices.Contains(c.Addrs[:i], a) {
			return optionErrorf("addr", "%q is given twice", a)
		}
	}
	for _, p := range c.webPorts() {
		if input.IsUnix(p.addr) {
			return optionErrorf(p.flag, "%q is a unix socket, which only --addr takes: want host:port or tls:host:port", p.addr)
		}
		if err := input.CheckAddr(p.addr); err != nil {
			return optionErrorf(p.flag, "%s", strings.Replace(err.Error(), "unix:/path", "tls:host:port", 1))
		}
	}
	if err := checkPprofAddr(c.PprofAddr); err != nil {
		return optionErrorf("pprof-addr", "%v", err)
	}
	return nil
}

// checkPprofAddr accepts only a loopback host:port, because the pprof port has no password. Anyone who can request
// profiles can keep a CPU busy, briefly stop all goroutines, and read the program's symbols and arguments.
func checkPprofAddr(a string) error {
	if a == "" {
		return nil
	}
	if err := input.CheckHostPort(a); err != nil {
		return err
	}
	if host, _, _ := net.SplitHostPort(a); !isLoopback(host) {
		return fmt.Errorf("%q can be reached by other machines, and the pprof port has no password: want a loopback address like 127.0.0.1:6060; for remote access, use ssh -L 6060:127.0.0.1:6060", a)
	}
	return nil
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

// listenError adds advice on how to fix a failed listen. flag is the option that set the address. Other errors are
// returned unchanged.
func listenError(err error, flag string) error {
	var op *net.OpError
	if !errors.As(err, &op) || op.Op != "listen" || op.Addr == nil {
		return err
	}
	addr := op.Addr.String()
	if op.Addr.Network() == "unix" {
		addr = "unix:" + addr
	}
	cause := op.Err
	if call, ok := errors.AsType[*os.SyscallError](cause); ok {
		cause = call.Err // drop the syscall's name from the message
	}
	advice := ""
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		advice = ": stop the program that listens there (ss -ltnp or lsof names it), or choose another address with --" + flag
	case errors.Is(err, syscall.EACCES):
		advice = ": choose a port of 1024 or above, or another address, with --" + flag
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		advice = ": give --" + flag + " an address of this machine; 0.0.0.0 stands for all of them"
	}
	return fmt.Errorf("cannot listen on %s: %w%s", addr, cause, advice)
}

// NonClientSockets returns how many sockets the server needs besides those that MaxClients counts: one for
// each listener, plus the connections of the HTTP, gRPC and admin ports.
func (c *Config) NonClientSockets() int {
	n := len(c.Addrs)
	if c.ClusterAddr != "" {
		n++
	}
	if c.HTTPAddr != "" {
		n += 1 + httpapi.MaxConns
	}
	if c.GRPCAddr != "" {
		n += 1 + httpapi.MaxConns
	}
	if c.AdminAddr != "" {
		n += 1 + admin.MaxConns
	}
	return n
}
