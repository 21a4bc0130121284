package transport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/internal/disconnect"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/resp"
	"github.com/tidwall/redcon"
)

// conn is one connection. Its own goroutine or an event loop (loop_linux.go) serves it. Nobody else uses it,
// except for the atomics and the fields that at protects.
//
// Replies keep their order. Input stays unread until everything before it was decided and the system has the
// replies. So a client cannot send faster than it is served.
type conn struct {
	s    *Server
	nc   net.Conn // nil while an event loop has it; changed with at held
	info ConnInfo
	sess Session

	mu     sync.Mutex // locked to close or wake the connection from outside
	fd     int        // file descriptor while an event loop has it, else 0; changed with at held
	killed bool       // killed

	roundsLeft      int  // rounds that are left before an event loop may have the connection
	backoffRounds   int  // how many rounds it had to stay the last time
	closeAfterFlush bool // only write what is in out, and then end

	servedAt int64 // loop.served when an event loop last read from it

	pending   *pendingBatch  // has its batch on an event loop; nil: none
	collected collectedBatch // by an event loop, and not flushed

	guard       resp.Guard
	buf         []byte // input; its length is its capacity
	r, w        int    // buf[r:w] has arrived and is not passed on yet
	args        [][]byte
	line        []byte       // commands with quotes, while an event loop runs them
	out         []byte       // replies not yet written
	held        int64        // bytes of buf that Server.held counts
	heldReplies atomic.Int64 // bytes of out that wait for the client, if there are many; Server.heldReplies counts them

	bytesIn, bytesOut, commands atomic.Uint64

	idleState
}

// collectedBatch describes commands that the session has got.
type collectedBatch struct {
	count     int
	continued bool  // more of the pipeline may follow: the argument cut of Session.Flush
	fault     error // what follows them is no command
}

// serve is the goroutine of the connection. It starts a new one, or takes it over from an event loop.
func (c *conn) serve() {
	moved := false
	defer func() {
		if !moved {
			c.teardown(recover())
		}
	}()
	moved = c.serveUntilHandoff()
}

// serveUntilHandoff serves the connection until its end, or until an event loop has taken it, and reports which.
func (c *conn) serveUntilHandoff() (moved bool) {
	if c.sess == nil {
		if !c.handshakeIfTLS() {
			return false
		}
		sess := c.s.o.NewSession(c.info)
		c.mu.Lock()
		c.sess = sess
		c.mu.Unlock()
		c.buf = make([]byte, bufSmall)
	}
	switch {
	case c.closeAfterFlush:
		c.flushAndLinger()
		return false
	case c.collected != collectedBatch{} && c.runCollectedBatch():
		return false
	case (c.w > 0 || len(c.out) > 0) && c.processInput():
		return false
	}
	now := time.Now()
	c.idleState = idleState{lastInput: now, lastProgress: now, progressBytes: c.w}
	for {
		if !c.deadlineSet && c.checkIdleTimeouts() {
			return false
		}
		c.out, c.subscribed = c.sess.Messages(c.out)
		if !c.flush() {
			return false
		}
		switch {
		case c.s.draining.Load():
			c.lingerBeforeClose()
			return false
		case c.roundsLeft <= 0 && c.canMoveToEventLoop():
			moved = c.s.loops.adoptConn(c)
			if moved {
				return true
			}
			continue
		case c.w == len(c.buf) && !c.growInputBuffer():
			c.flushAndLinger()
			return false
		}
		n, err := c.nc.Read(c.buf[c.w:])
		if n > 0 {
			c.bytesIn.Add(uint64(n))
			c.w += n
			c.roundsLeft--
			all := c.w
			if c.processInput() {
				return false
			}
			c.recordActivity(all)
		}
		switch {
		case err == nil:
		case errors.Is(err, os.ErrDeadlineExceeded):
			c.deadlineSet = false
		default:
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
				c.s.o.Log.Debug("reading from a client failed", "id", c.info.ID, "error", err)
			}
			return false
		}
	}
}

// teardown ends the connection. v is the value of a panic, or nil. A panic ends only this connection.
func (c *conn) teardown(panicValue any) {
	defer c.s.wg.Done()
	if panicValue != nil {
		c.reportPanic("handling a connection panicked, it is closed", panicValue)
	}
	if c.nc != nil {
		_ = c.nc.Close()
	}
	c.s.held.Add(-c.held)
	defer c.s.removeConn(c)
	if c.sess == nil {
		return
	}
	defer func() {
		if panicValue := recover(); panicValue != nil {
			c.reportPanic("ending a session panicked", panicValue)
		}
	}()
	c.sess.Closed()
}

// reportPanic counts and logs a panic.
func (c *conn) reportPanic(msg string, v any) {
	c.s.panics.Add(1)
	c.reportDisconnect(disconnect.Panic)
	c.s.o.Log.Error(msg, "id", c.info.ID, "panic", v, "stack", string(debug.Stack()))
}

// processInput handles everything that has arrived, batch after batch. All replies are sent in one write, unless
// they are large. It reports whether the connection must be closed.
func (c *conn) processInput() (end bool) {
	for {
		more, ok, fault := c.runNextBatch()
		if !ok {
			return true
		}
		if fault != nil {
			c.handleProtocolError(fault)
			c.flushAndLinger()
			return true
		}
		if len(c.out) > 0 && (!more || len(c.out) >= resp.FlushBytes) && !c.flush() {
			return true
		}
		if !more {
			c.compactBuffers()
			return false
		}
	}
}

// runCollectedBatch decides the batch that an event loop has left. It reports whether the connection must be closed.
func (c *conn) runCollectedBatch() (end bool) {
	left := c.collected
	c.collected = collectedBatch{}
	c.s.flushing.Add(1)
	defer c.s.flushing.Add(-1)
	if left.count > 0 && !c.runQueuedCommands(left.continued) {
		return true
	}
	if left.fault != nil {
		c.handleProtocolError(left.fault)
		c.flushAndLinger()
	}
	return left.fault != nil
}

// wouldBlockOnDisk reports whether the collected commands would block while they hold a turn that others need.
func (c *conn) wouldBlockOnDisk() bool {
	sess, ok := c.sess.(interface{ WaitsForDisk() bool })
	return ok && sess.WaitsForDisk()
}

// runNextBatch decides the next commands of the input, when it is this connection's turn. more says that others may follow,
// and fault that what follows is no command. Without ok, the connection must be closed.
func (c *conn) runNextBatch() (more, ok bool, fault error) {
	var mine permit
	defer c.s.permits.release(&mine)
	maxBytes := batchBytes
	if c.s.o.FlushWaits {
		maxBytes = c.s.fairShareBytes()
	}
	if work := min(c.w-c.r, maxBytes); work > lightBytes && c.s.permits.size > 0 {
		mine = c.s.permits.acquire(work)
	}
	used, count, next, fault := c.collectCommands(c.buf[c.r:c.w], maxBytes, true)
	if c.s.o.FlushWaits {
		c.s.flushing.Add(1)
		defer c.s.flushing.Add(-1)
		c.s.permits.release(&mine)
	} else if mine.held && c.wouldBlockOnDisk() {
		c.s.permits.release(&mine)
	}
	c.r += used
	// If the buffer is full, there may be more. And a client never sends a part of a command alone.
	continued := c.r < c.w || c.w == len(c.buf)
	c.commands.Add(uint64(count))
	return next == batchFull, count == 0 || c.runQueuedCommands(continued), fault
}

// runQueuedCommands flushes the commands that the session has got, and writes the replies whenever there are enough.
// It returns false if the connection must be closed.
func (c *conn) runQueuedCommands(continued bool) bool {
	for {
		out, more, end := c.sess.Flush(c.out, continued)
		c.out = out
		if end != nil {
			c.reportSessionEnd(end)
			c.flushAndLinger()
			return false
		}
		if !more {
			c.args = c.args[:0]
			return true
		}
		if !c.flush() {
			return false
		}
	}
}

// reportSessionEnd counts and logs an end that the client did not ask for.
func (c *conn) reportSessionEnd(end error) {
	if errors.Is(end, resp.ErrHTTP) {
		c.handleProtocolError(end)
	}
	var over interface{ OverOutput() bool }
	if errors.As(end, &over) && over.OverOutput() {
		c.s.slowClosed.Add(1)
		c.reportDisconnect(disconnect.Reply, "error", end)
	}
}

// handleProtocolError counts input that is not a command, and appends the error, which is the last reply.
func (c *conn) handleProtocolError(fault error) {
	c.s.protocolErrors.Add(1)
	c.reportProtocolError(fault)
	c.s.o.Log.Debug("a client does not speak the protocol, the connection is closed", "id", c.info.ID, "error", fault)
	switch {
	case errors.Is(fault, resp.ErrTLS):
		n := c.s.tlsClosed.Add(1)
		c.s.logRateLimited(&c.s.tlsClosedLogged, "a client speaks TLS, which this address does not: it has to connect without, or to an address that was given as tls:host:port; the connection is closed",
			"id", c.info.ID, "client", c.info.Remote, "closed_so_far", n)
	case errors.Is(fault, resp.ErrHTTP):
		if n := c.s.httpClosed.Add(1); shouldLogNow(&c.s.httpLogged) {
			c.s.o.Log.Warn("a client speaks HTTP or gRPC to the Redis port: point gateways at --http-addr and probes at --admin-addr; a gateway that fails open limits nothing",
				"id", c.info.ID, "client", c.info.Remote, "closed_so_far", n)
		}
		c.out = resp.AppendHTTP(c.out)
		return
	}
	w := resp.Writer{B: c.out}
	w.Error("ERR " + fault.Error())
	c.out = w.B
}

// stopReason is what collect has found after the commands that it has passed on.
type stopReason uint8

const (
	needInput       stopReason = iota // nothing, or a part of a command
	batchFull                         // perhaps more commands, after a Flush
	blockingCommand                   // a command that the session accepts only where it may wait
	invalidInput                      // not a command
)

// collectCommands passes commands to the session until they have enough bytes for a Flush. It returns how many bytes of in
// and how many commands these were, and what follows. fault says why that is garbage. wait allows commands that
// take long.
func (c *conn) collectCommands(in []byte, maxBytes int, wait bool) (used, count int, n stopReason, fault error) {
	authenticated := c.sess.Authenticated()
	for count < batchCommands && used < maxBytes {
		args, size, fault := c.nextCommand(in[used:], authenticated, wait)
		switch {
		case fault != nil:
			return used, count, invalidInput, fault
		case size == 0:
			return used, count, needInput, nil
		case len(args) == 0:
			used += size
			continue
		}
		if !c.sess.Command(args, wait) {
			return used, count, blockingCommand, nil
		}
		used += size
		count++
		if !authenticated {
			// If this command is the password, the next one may be larger.
			break
		}
	}
	return used, count, batchFull, nil
}

// nextCommand returns the arguments and the length of the first command of in. The length is 0 if it is incomplete. An
// empty command or a line of blanks has no arguments.
func (c *conn) nextCommand(in []byte, authenticated, wait bool) (args [][]byte, size int, fault error) {
	if authenticated {
		args, size = c.guard.Short(c.args[len(c.args):], in, &c.s.o.Limits)
		if size > 0 {
			c.args = c.args[:len(c.args)+len(args)]
			return args, size, nil
		}
	}
	size, v, err := c.guard.Next(in, &c.s.o.Limits, authenticated)
	switch v {
	case resp.Bad:
		return nil, 0, err
	case resp.Complete:
		args, fault = c.parseCommand(in[:size], wait)
	}
	return args, size, fault
}

// parseCommand splits a command that the guard has called complete. All commands of a batch keep their arguments in
// one slice. If it is too short, it is replaced and not moved, because the session still uses the earlier
// ones.
func (c *conn) parseCommand(command []byte, wait bool) (args [][]byte, fault error) {
	need := c.guard.Args()
	if need == 0 {
		need = resp.MaxWords(len(command))
	}
	used := len(c.args)
	if cap(c.args)-used < need {
		c.args, used = make([][]byte, 0, max(2*cap(c.args), need, 64)), 0
	}
	buf := c.args[used:used:cap(c.args)]
	if !wait && c.guard.Args() == 0 && bytes.ContainsAny(command, `'"`) {
		// AppendWords removes the quotes, and the command may be parsed again.
		begin := len(c.line)
		c.line = append(c.line, command...)
		command = c.line[begin:]
	}
	if c.guard.Args() > 0 {
		_, args, _, _, fault = redcon.ReadNextCommand(command, buf)
	} else if inlineArgs, err := resp.AppendWords(buf, command); err != nil {
		fault = err // not assigned directly: a nil pointer would be an error that is not nil
	} else {
		args = inlineArgs
	}
	if fault != nil {
		return nil, fault
	}
	c.args = c.args[:used+len(args)]
	return args[:len(args):len(args)], nil
}

// compactBuffers prepares the buffer for the next round: the rest of the input moves to the front, and memory that only
// something large needed is freed.
func (c *conn) compactBuffers() {
	more := c.w == len(c.buf) && c.r > 0 // the buffer was full, and not with a single command
	c.w = copy(c.buf, c.buf[c.r:c.w])
	c.r = 0
	if cap(c.out) > bufLarge {
		c.out = nil
	}
	switch {
	case len(c.buf) > bufLarge && c.w <= bufLarge/2:
		c.resizeInputBuffer(bufLarge)
	case more && len(c.buf) < bufLarge:
		// The client sends more at a time than fits: a larger buffer means fewer batches.
		c.resizeInputBuffer(2 * len(c.buf))
	}
	if cap(c.args) > maxRetainedArgs {
		c.args = nil
	}
}

// growInputBuffer enlarges a buffer that is full with one unfinished command. If all clients together use too much
// memory, or too little is free, it adds an error to the replies and returns false. The buffer grows only as bytes arrive,
// never because a length announces them. The guard limits its size.
func (c *conn) growInputBuffer() bool {
	size, bound := 2*len(c.buf), c.s.maxInput
	if !c.sess.Authenticated() {
		bound /= anonymousShare
	}
	// The memory is reserved first, or many connections could allocate before any of them sees the sum.
	more := int64(size) - c.held
	sum := c.s.held.Add(more)
	alone := sum == int64(size)
	withinShare := size <= bufLarge || sum <= bound || alone
	// The buffers of a long command are too large for the margin above the memory limit, which keys and rules may have reached.
	if withinShare && (size < memlimit.Small || memlimit.Fits(int64(size))) {
		c.held += more
		c.resizeInputBuffer(size)
		return true
	}
	c.s.held.Add(-more)
	c.s.slowClosed.Add(1)
	c.reportDisconnect(disconnect.InputMemory, "held_bytes", sum-more, "max_bytes", bound)
	w := resp.Writer{B: c.out}
	if withinShare {
		w.Error("ERR the command is too large for the free memory: raise the memory cap of the server (or GOMEMLIMIT), or send less")
	} else {
		w.Error("ERR the unfinished commands of all clients together are too large")
	}
	c.out = w.B
	return false
}

// resizeInputBuffer replaces the input buffer by one of size bytes, at least c.w.
func (c *conn) resizeInputBuffer(size int) {
	old := c.buf[:c.w]
	c.buf = make([]byte, size)
	copy(c.buf, old)
	c.args = nil // its slices would keep the old buffer alive
	held := int64(0)
	if size > bufLarge {
		held = int64(size)
	}
	c.s.held.Add(held - c.held)
	c.held = held
}

// shrinkBuffers frees what a silent connection does not need.
func (c *conn) shrinkBuffers() {
	if len(c.buf) > bufSmall && c.w < bufSmall {
		c.resizeInputBuffer(bufSmall)
	}
	c.args, c.out = nil, nil
}

// flushAndLinger writes the last replies and makes sure that the client can read them.
func (c *conn) flushAndLinger() {
	if c.flush() {
		c.lingerBeforeClose()
	}
}

// lingerBeforeClose ends the connection so that the client can still read its last replies. When the server stops,
// it does not wait for clients that have nothing under way.
func (c *conn) lingerBeforeClose() {
	quiet := lingerFor
	if c.s.draining.Load() {
		quiet = lingerStop
	}
	linger(c.nc, c.buf, quiet)
}

// flush writes the replies. It returns false if the connection is broken, or the client reads too slowly.
func (c *conn) flush() bool {
	if len(c.out) == 0 {
		return true
	}
	if cap(c.out) > bufLarge {
		defer func() { c.s.heldReplies.Add(-c.heldReplies.Swap(0)) }()
		if !c.reserveReplyMemory(int64(cap(c.out))) {
			return false
		}
	}
	if c.info.TLS && len(c.out) > tlsRecord {
		// A tls.Conn writes record by record. If the client's receive buffer is smaller than a record, the
		// system would pause before each of them.
		setTCPCork(c.nc, 1)
		defer setTCPCork(c.nc, 0)
	}
	n, err := c.nc.Write(c.out)
	c.bytesOut.Add(uint64(n))
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.s.slowClosed.Add(1)
		c.reportDisconnect(disconnect.SlowReader, "unsent_bytes", len(c.out)-n, "timeout", c.s.writeTimeout)
	case err != nil:
		c.s.o.Log.Debug("writing to a client failed", "id", c.info.ID, "error", err)
	}
	c.out = c.out[:0]
	return err == nil
}

// reserveReplyMemory counts the memory of replies that the client has not read yet. If all clients together use too much,
// the one with the most is closed. If that is this one, owe returns false.
func (c *conn) reserveReplyMemory(bytes int64) bool {
	sum := c.s.heldReplies.Add(bytes)
	c.heldReplies.Store(bytes)
	if sum <= c.s.maxReplies || sum == bytes { // --max-output bounds one that is alone
		return true
	}
	victim := c.s.connWithMostUnsentBytes(c)
	c.s.slowClosed.Add(1)
	victim.reportDisconnect(disconnect.OutputMemory, "unsent_bytes", victim.heldReplies.Load(), "held_bytes", sum, "max_bytes", c.s.maxReplies)
	if victim != c {
		victim.kill()
	}
	return victim != c
}

// kill ends the connection from any goroutine: every wait fails from now on.
func (c *conn) kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed = true
	switch {
	case c.fd != 0:
		shutdownSocket(c.fd)
	case c.nc != nil:
		_ = c.nc.Close()
	}
}
