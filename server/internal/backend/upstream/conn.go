package upstream

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// Size limits for a connection, in bytes.
const (
	maxReply     = 16 << 20  // per reply; the largest is POLICY LIST, about 4 MiB for 10,000 policies
	maxReusedBuf = 256 << 10 // larger buffers are not reused
)

var errRetired = errors.New("the connection is no longer used")

// call is a pipeline of commands and their replies. The connection owns it from conn.send until done is signalled.
type call struct {
	commands []byte // RESP-encoded
	count    int
	hasGrant bool // the call includes a GRANT; see node.grantConns

	replies []byte
	ends    []int // end offset in replies of each reply received so far
	sent    bool  // writing the commands to the socket may have begun
	err     error // why replies are missing

	next *call
	done chan struct{}
}

func newCall() *call { return &call{done: make(chan struct{}, 1)} }

// addCommand encodes a command and appends it to c.
func addCommand[W string | []byte](c *call, args ...W) {
	w := resp.Writer{B: c.commands}
	w.Array(len(args))
	for _, arg := range args {
		w.Bulk([]byte(arg))
	}
	c.commands = w.B
	c.count++
}

// reply returns reply i, or nil if it has not arrived.
func (c *call) reply(i int) []byte {
	switch {
	case i >= len(c.ends):
		return nil
	case i == 0:
		return c.replies[:c.ends[0]]
	}
	return c.replies[c.ends[i-1]:c.ends[i]]
}

func (c *call) reset() {
	*c = call{commands: c.commands[:0], replies: c.replies[:0], ends: c.ends[:0], done: c.done}
}

// conn multiplexes the calls of all clients onto one pipelined connection. A thousand sidecars thus need few
// upstream connections, and a cluster can commit their requests together. The readLoop and writeLoop goroutines run
// until the connection is closed. readLoop reads even when idle, so a close by the upstream is noticed before a
// request is lost on the dead connection.
type conn struct {
	nc     net.Conn
	socket net.Conn // the raw socket, closed directly because tls.Conn.Close may block
	timer  replyTimer
	onLost func(error)   // called if the connection ends while calls are pending
	wake   chan struct{} // signals writeLoop that there is output
	closed chan struct{}

	silent     atomic.Bool // set by Store.detectSilence, and cleared by any input
	receivedAt time.Time   // when input last arrived; used only by readLoop

	mu          sync.Mutex
	out         []byte // commands not yet written
	first, last *call  // queue of calls awaiting replies, linked by call.next
	unsent      *call  // the first call whose commands are still in out
	retired     bool   // close the connection once no call is pending
	replaced    bool   // see closeWhenIdle
	err         error  // why the connection was closed

	// onWait is called each time the wait for a reply is extended, with how long the pending calls have waited
	// without any input. It may be nil.
	onWait func(silence time.Duration)
}

// send queues a call. call.done is signalled once when the call completes. If send returns an error, the call was
// not queued.
func (c *conn) send(call *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil:
		return c.err
	case c.retired:
		return errRetired
	}
	call.next = nil
	if c.first == nil {
		c.first = call
		_ = c.nc.SetReadDeadline(c.timer.start()) // if this fails, the read fails too
	} else {
		c.last.next = call
	}
	c.last, c.out = call, append(c.out, call.commands...)
	if c.unsent == nil {
		c.unsent = call
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
	return nil
}

// roundTrip sends a call and waits for its replies.
func (c *conn) roundTrip(call *call) error {
	if err := c.send(call); err != nil {
		return err
	}
	<-call.done
	return call.err
}

// writeLoop writes queued commands to the socket. Once retire is closed, the connection finishes the calls already
// queued and accepts no more.
func (c *conn) writeLoop(retire <-chan struct{}) {
	var out []byte
	for {
		select {
		case <-c.closed:
			return
		case <-retire:
			retire = nil
		case <-c.wake:
		}
		c.mu.Lock()
		c.retired = retire == nil
		if c.retired && c.first == nil {
			c.closeLocked(errRetired)
		}
		if c.err != nil {
			c.mu.Unlock()
			return
		}
		for ; c.unsent != nil; c.unsent = c.unsent.next {
			c.unsent.sent = true
		}
		out, c.out = c.out, out[:0]
		c.mu.Unlock()
		if len(out) == 0 {
			continue
		}
		// After a write error, readLoop still delivers the replies that have arrived, and then fails too. If the
		// write blocks, readLoop ends it by closing the socket on timeout.
		if _, err := c.nc.Write(out); err != nil {
			return
		}
		if cap(out) > maxReusedBuf {
			out = nil
		}
	}
}

// readLoop delivers replies to pending calls. When the connection ends, it fails the remaining calls.
func (c *conn) readLoop() {
	r := bufio.NewReaderSize(c, 16<<10)
	var err error
	for err == nil {
		err = c.readNextCallReplies(r)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the node has closed the connection")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.first != nil {
		c.onLost(cmp.Or(c.err, err)) // mark the node as failed first, so that the pending calls do not redial it
	}
	c.closeLocked(err)
	for c.first != nil {
		c.completeOldestCall(c.err)
	}
	c.unsent, c.out = nil, nil
}

// Read reads from the connection, extending the read deadline for as long as c.timer allows.
func (c *conn) Read(b []byte) (int, error) {
	for {
		n, err := c.nc.Read(b)
		if n > 0 {
			c.receivedAt = time.Now()
			c.silent.Store(false)
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		err = c.handleReadDeadline()
		if n > 0 || err != nil {
			return n, err
		}
	}
}

// handleReadDeadline sets the next read deadline, or returns why the connection must end.
func (c *conn) handleReadDeadline() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.first == nil { // only a replaced connection has a deadline while idle
		c.closeLocked(errRetired)
		return errRetired
	}
	next, err := c.timer.extendDeadline()
	if err != nil {
		return err
	}
	if c.onWait != nil {
		c.onWait(min(time.Since(c.timer.since), time.Since(c.receivedAt)))
	}
	return c.nc.SetReadDeadline(next)
}

func (c *conn) readNextCallReplies(r *bufio.Reader) (err error) {
	if _, err := r.Peek(1); err != nil {
		return err
	}
	c.mu.Lock()
	call := c.first
	sent := call != nil && call.sent
	c.mu.Unlock()
	if !sent { // unsolicited input, such as an error about too many clients
		text, _ := r.Peek(r.Buffered())
		if text[0] == '-' {
			return errorFromReply(text)
		}
		return errors.New("received unsolicited data " + policy.Quote(text))
	}
	for len(call.ends) < call.count {
		call.replies, err = resp.AppendReply(call.replies, r, maxReply)
		if err != nil {
			return err
		}
		call.ends = append(call.ends, len(call.replies))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.completeOldestCall(nil)
	if c.first != nil {
		return c.nc.SetReadDeadline(c.timer.start())
	}
	if c.retired {
		return errRetired
	}
	if c.replaced {
		return c.nc.SetReadDeadline(time.Now().Add(c.timer.timeout))
	}
	return c.nc.SetReadDeadline(time.Time{})
}

// closeWhenIdle closes the connection once no call has been pending for one timeout. Unlike a retired connection,
// the connection accepts calls until then. A caller that got the connection just before its replacement, after
// waiting for a failed dial, would otherwise be past its deadline and get a failure mode.
func (c *conn) closeWhenIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replaced = true
	if c.first == nil {
		_ = c.nc.SetReadDeadline(time.Now().Add(c.timer.timeout)) // if this fails, the read fails too
	}
}

// completeOldestCall dequeues the oldest pending call and wakes its caller. c.mu must be held.
func (c *conn) completeOldestCall(err error) {
	call := c.first
	c.first, call.err = call.next, err
	if c.first == nil {
		c.last = nil
	}
	call.done <- struct{}{}
}

func (c *conn) close(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked(reason)
}

func (c *conn) closeLocked(reason error) {
	if c.err == nil {
		c.err = reason
		_ = c.socket.Close()
		close(c.closed)
	}
}

// closeReason returns why the connection is closed, or nil.
func (c *conn) closeReason() error {
	select {
	case <-c.closed:
		return c.err
	default:
		return nil
	}
}
