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
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// Bounds of a connection, in bytes.
const (
	maxReply     = 16 << 20  // one reply; the largest is POLICY LIST, about 4 MiB for 10,000 policies
	maxReusedBuf = 256 << 10 // a buffer that is reused
)

var errRetired = errors.New("the connection is no longer used")

// call is a pipeline of commands with their replies. From conn.send until done it belongs to the connection.
type call struct {
	commands             []byte // encoded
	count                int
	mayHaveUnlessBlocked bool // they may have UNLESSBLOCKED: see adaptCallToOlderRelease
	hasGrant             bool // one is a GRANT: see node.grantConns

	replies []byte
	ends    []int // of each reply that has arrived
	sent    bool  // a part of commands may have been written
	err     error // why replies are missing

	next *call
	done chan struct{}
}

func newCall() *call { return &call{done: make(chan struct{}, 1)} }

// addCommand appends a command.
func addCommand[W string | []byte](c *call, args ...W) {
	w := resp.Writer{B: c.commands}
	w.Array(len(args))
	for _, arg := range args {
		w.Bulk([]byte(arg))
		c.mayHaveUnlessBlocked = c.mayHaveUnlessBlocked || check.IsUnlessBlocked(arg)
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

// conn carries the calls of all clients as one pipeline. So a thousand sidecars need few of the upstream's
// connections, and a cluster commits their requests together. The goroutines read and write run until it is closed.
// Because one always reads, a connection that the upstream has closed is known before a decision is lost in it.
type conn struct {
	nc     net.Conn
	socket net.Conn // under TLS, whose own Close may block
	timer  replyTimer
	onLost func(error)   // is told if the connection ends while calls wait
	wake   chan struct{} // there is something to write
	closed chan struct{}

	olderRelease atomic.Pointer[bool] // see adaptCallToOlderRelease; nil: it was not asked yet

	mu          sync.Mutex
	out         []byte // not written yet
	first, last *call  // that wait for replies, linked by next
	unsent      *call  // the first of those whose commands are in out
	retired     bool   // close it when no call waits
	err         error  // why it is closed
}

// send queues a call, whose done is then signalled once. After an error nothing is sent.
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
		_ = c.nc.SetReadDeadline(c.timer.start()) // if it fails, so does the read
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

// roundTrip sends a call and waits for it.
func (c *conn) roundTrip(call *call) error {
	if err := c.send(call); err != nil {
		return err
	}
	<-call.done
	return call.err
}

// writeLoop sends what is queued. Once retire is closed, only calls that were queued before are finished.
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
		// After an error the reader still gets the replies that have arrived, and then fails too. It also ends a
		// write that blocks, when its patience is over.
		if _, err := c.nc.Write(out); err != nil {
			return
		}
		if cap(out) > maxReusedBuf {
			out = nil
		}
	}
}

// readLoop gives each call its replies, and at the end the error.
func (c *conn) readLoop() {
	r := bufio.NewReaderSize(c, 16<<10)
	var err error
	for err == nil {
		err = c.readNextCallReplies(r)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("it has closed the connection")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.first != nil {
		c.onLost(cmp.Or(c.err, err)) // first, so that nobody dials the same node again
	}
	c.closeLocked(err)
	for c.first != nil {
		c.completeOldestCall(c.err)
	}
	c.unsent, c.out = nil, nil
}

// Read waits for input for as long as patience allows.
func (c *conn) Read(b []byte) (int, error) {
	for {
		n, err := c.nc.Read(b)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		c.mu.Lock()
		next, err := c.timer.extendDeadline()
		if err == nil {
			err = c.nc.SetReadDeadline(next)
		}
		c.mu.Unlock()
		if n > 0 || err != nil {
			return n, err
		}
	}
}

func (c *conn) readNextCallReplies(r *bufio.Reader) (err error) {
	if _, err := r.Peek(1); err != nil {
		return err
	}
	c.mu.Lock()
	call := c.first
	sent := call != nil && call.sent
	c.mu.Unlock()
	if !sent { // as when the upstream has too many clients
		text, _ := r.Peek(r.Buffered())
		if text[0] == '-' {
			return errorFromReply(text)
		}
		return errors.New("it sends " + policy.Quote(text) + " without being asked")
	}
	for len(call.ends) < call.count {
		call.replies, err = check.ReadReply(call.replies, r, maxReply)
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
	return c.nc.SetReadDeadline(time.Time{})
}

// completeOldestCall hands the first call back to its owner.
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
