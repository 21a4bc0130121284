//go:build unix

// Package e2e holds the black-box tests of one server: they start the real binary
// as its own process, and speak to it as clients do, in raw bytes and through
// the common client libraries.
package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// stoppedClock is the flag for tests whose windows must not end while they run.
const stoppedClock = "--debug-clock=1893501000000000000"

// Server is a server process.
type Server struct {
	*harness.Process
	t    *testing.T
	Addr string // of the first listener, once awaitListening has returned
}

// start runs the server with args and returns when it listens. Without --addr
// the system picks a port, and without --dir it gets a temporary directory. It has two event loops.
func start(t *testing.T, args ...string) *Server {
	t.Helper()
	s := launch(t, args...)
	s.awaitListening()
	return s
}

var listening = regexp.MustCompile(`msg=listening addr=(\S+)`)

func (s *Server) awaitListening() {
	s.t.Helper()
	s.Addr = listening.FindStringSubmatch(s.AwaitLog("msg=listening addr="))[1]
}

// launch is start without waiting.
func launch(t *testing.T, args ...string) *Server {
	t.Helper()
	return launchBy(t, nil, args...)
}

// launchBy is launch through a wrapper such as env, which gets the server's command line as further arguments.
func launchBy(t *testing.T, wrapper []string, args ...string) *Server {
	t.Helper()
	if !harness.HasFlag(args, "--dir") {
		args = append([]string{"--dir", t.TempDir()}, args...)
	}
	if !harness.HasFlag(args, "--addr") {
		args = append([]string{"--addr", "127.0.0.1:0"}, args...)
	}
	line := slices.Concat(wrapper, []string{harness.Binary(t)}, harness.WithEventLoops(args...))
	return &Server{t: t, Process: harness.Launch(t, harness.Command{Program: line[0], Args: line[1:]})}
}

// tool runs the binary with args to its end and returns what it wrote. It prints times in UTC,
// and waits for a server on a busy machine.
func tool(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	return harness.Run(t, harness.Command{Args: args, Env: []string{"TZ=UTC", "STINT_TIMEOUT=1m"}})
}

// pathToServer is a PATH in which a shell finds the server as stint, whatever its file is called.
func pathToServer(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Symlink(harness.Binary(t), filepath.Join(dir, "stint")); err != nil {
		t.Fatal(err)
	}
	return "PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH")
}

// Dial opens a raw connection. Every read and write has a deadline.
func (s *Server) Dial() *Conn {
	s.t.Helper()
	return dial(s.t, "tcp", s.Addr)
}

func dial(t *testing.T, network, addr string) *Conn {
	t.Helper()
	c, err := net.DialTimeout(network, addr, ioTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &Conn{t: t, Conn: c, r: bufio.NewReaderSize(c, 64<<10)}
}

// Conn is a raw connection with a reader for RESP2 and RESP3.
type Conn struct {
	t *testing.T
	net.Conn
	r *bufio.Reader
}

// ioTimeout bounds one exchange with the server.
const ioTimeout = testnet.Patience

// Raw sends bytes as they are.
func (c *Conn) Raw(text string) {
	c.t.Helper()
	_ = c.SetDeadline(time.Now().Add(ioTimeout))
	if _, err := io.WriteString(c.Conn, text); err != nil {
		c.t.Fatalf("write: %v", err)
	}
}

// command writes a command as an array of bulk strings.
func command(args ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
	}
	return b.String()
}

// Do sends one command and returns its reply.
func (c *Conn) Do(args ...string) any {
	c.t.Helper()
	c.Raw(command(args...))
	return c.Reply()
}

// Reply reads one reply.
func (c *Conn) Reply() any {
	c.t.Helper()
	_ = c.SetDeadline(time.Now().Add(ioTimeout))
	v, err := readReply(c.r)
	if err != nil {
		c.t.Fatalf("no reply: %v", err)
	}
	return v
}

// Closed expects the server to close the connection without sending more.
func (c *Conn) Closed() {
	c.t.Helper()
	_ = c.SetDeadline(time.Now().Add(ioTimeout))
	if b, err := c.r.ReadByte(); err == nil {
		rest, _ := c.r.Peek(c.r.Buffered())
		c.t.Fatalf("want a closed connection, got %q", string(b)+string(rest))
	} else if errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatal("want a closed connection, it is still open")
	}
}
