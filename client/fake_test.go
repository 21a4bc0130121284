package client

import (
	"cmp"
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/redcon"
	"go.uber.org/goleak"

	"github.com/stint-dev/stint/engine"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake is a server in memory, so that it can live in a bubble of testing/synctest,
// where time passes only when everybody waits. Each command is answered by what
// answer returns: see write.
type fake struct {
	conns chan net.Conn
	over  chan struct{}

	// network, if not nil, makes the connections of a bubble's client in place of dial. Set it before the first call.
	network func(ctx context.Context, network, addr string) (net.Conn, error)

	mu      sync.Mutex
	sent    []string // commands that arrived, without those of connecting
	answer  func(args []string) any
	refuses bool // connections
}

type (
	silence struct{}      // never an answer
	hangUp  struct{}      // the connection ends
	late    time.Duration // [1 10 9 0 600] after that time
	failure string        // an error
	simple  string        // a simple string
)

func newFake(t *testing.T, answer func(args []string) any) *fake {
	f := &fake{conns: make(chan net.Conn), over: make(chan struct{}), answer: answer}
	server := redcon.NewServer("", f.handle, nil, nil)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(f)
	}()
	t.Cleanup(func() {
		close(f.over)
		<-served
	})
	return f
}

// always answers everything alike.
func always(reply any) func([]string) any { return func([]string) any { return reply } }

// yes is a reply of a token bucket.
var yes = []any{1, 10, 9, 0, 600}

// conflicts are replies of ErrConflict, for scripted servers.
var conflicts = []string{"ERR " + engine.ErrRepeatCost.Error(), "ERR " + engine.ErrSettled.Error(), "ERR " + engine.ErrFinalCost.Error()}

func (f *fake) Accept() (net.Conn, error) {
	select {
	case c := <-f.conns:
		return newBufferedConn(c), nil
	case <-f.over:
		return nil, net.ErrClosed
	}
}
func (f *fake) Close() error   { return nil }
func (f *fake) Addr() net.Addr { return &net.TCPAddr{} }

func (f *fake) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	f.mu.Lock()
	refuses := f.refuses
	f.mu.Unlock()
	refused := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	if refuses {
		return nil, refused
	}
	ours, theirs := net.Pipe()
	select {
	case f.conns <- theirs:
		return ours, nil
	case <-f.over:
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (f *fake) dialNetwork(ctx context.Context, network, addr string) (net.Conn, error) {
	if f.network != nil {
		return f.network(ctx, network, addr)
	}
	return f.dial(ctx, network, addr)
}

// bufferedConn takes replies without waiting for a reader, as a socket does: a client writes a whole pipeline first.
type bufferedConn struct {
	net.Conn
	replies chan []byte // nil closes the connection
}

func newBufferedConn(conn net.Conn) bufferedConn {
	c := bufferedConn{conn, make(chan []byte, 2*maxBatchSize)}
	go func() {
		defer conn.Close()
		for reply := <-c.replies; reply != nil; reply = <-c.replies {
			_, _ = conn.Write(reply) // the client may have gone
		}
	}()
	return c
}

func (c bufferedConn) Write(b []byte) (int, error) {
	c.replies <- append([]byte{}, b...)
	return len(b), nil
}

func (c bufferedConn) Close() error {
	c.replies <- nil
	return nil
}

// set changes what the server does from now on.
func (f *fake) set(refuses bool, answer func([]string) any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refuses, f.answer = refuses, answer
}

// took is what has arrived since the last call.
func (f *fake) took() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	sent := f.sent
	f.sent = nil
	return sent
}

func (f *fake) handle(conn redcon.Conn, cmd redcon.Command) {
	args := make([]string, len(cmd.Args))
	for i, a := range cmd.Args {
		args[i] = string(a)
	}
	if strings.EqualFold(args[0], "HELLO") {
		conn.WriteError("ERR unknown command") // RESP2 then
		return
	}
	f.mu.Lock()
	ping := args[0] == "ping" // which is no question
	if !ping {
		f.sent = append(f.sent, strings.Join(args, " "))
	}
	answer := f.answer
	f.mu.Unlock()
	reply := answer(args)
	if _, decides := reply.([]any); decides && ping {
		reply = simple("PONG")
	}
	switch reply := reply.(type) {
	case silence:
		<-f.over
	case hangUp:
		_ = conn.Close()
	case late:
		select {
		case <-time.After(time.Duration(reply)):
		case <-f.over:
		}
		write(conn, yes)
	default:
		write(conn, reply)
	}
}

func write(conn redcon.Conn, reply any) {
	switch reply := reply.(type) {
	case nil:
		conn.WriteNull()
	case int:
		conn.WriteInt(reply)
	case string:
		conn.WriteBulkString(reply)
	case simple:
		conn.WriteString(string(reply))
	case failure:
		conn.WriteError(string(reply))
	case []any:
		conn.WriteArray(len(reply))
		for _, r := range reply {
			write(conn, r)
		}
	}
}

// bubble runs a test with a fake server and a client for it, in its own time. Unless the test sets a Timeout, it is
// 50 ms, which tells it from the breaker's pause.
func bubble(t *testing.T, o Options, answer func([]string) any, test func(*testing.T, *fake, *Client)) {
	t.Helper()
	o.Timeout = cmp.Or(o.Timeout, 50*time.Millisecond)
	bubbleWithDefaults(t, o, answer, test)
}

// bubbleWithDefaults keeps the default Timeout. Unless the test sets Retry, a check is one attempt without an ID,
// which suits scripted replies.
func bubbleWithDefaults(t *testing.T, o Options, answer func([]string) any, test func(*testing.T, *fake, *Client)) {
	t.Helper()
	o.Retry = cmp.Or(o.Retry, -1)
	bubbleWithRetries(t, o, answer, test)
}

// bubbleWithRetries passes the options as they are.
func bubbleWithRetries(t *testing.T, o Options, answer func([]string) any, test func(*testing.T, *fake, *Client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, answer)
		if o.Addrs == nil {
			o.Addrs = []string{"server:1"}
		}
		o.Dial = f.dialNetwork
		c, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}()
		test(t, f, c)
	})
}

// isolatePooledTimers must be called in each bubble whose calls can wait for a connection of the pool. go-redis keeps the
// timers of those waits in a global sync.Pool, and the process crashes if a timer is used outside its own bubble.
func isolatePooledTimers(t *testing.T) {
	emptyPools := func() {
		runtime.GC()
		runtime.GC() // the first collection only moves a pool's items to its victim cache
	}
	emptyPools()
	t.Cleanup(emptyPools)
}

// throttle is the question of most tests.
func throttle(t *testing.T, c *Client) (Result, error) {
	return c.Throttle(t.Context(), "k", 10, "100/m")
}

func wantCommands(t *testing.T, f *fake, want ...string) {
	t.Helper()
	if got := f.took(); !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

// errorOf drops the first result of a call.
func errorOf[T any](_ T, err error) error { return err }

var allowedByPolicy = []any{1, 10, 9, 0, 600, "ok"}
