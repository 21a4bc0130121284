package transport

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"os"
)

// These constants bound the work of one readAvailable. They count ciphertext and records, because padding and key
// updates cost time but yield no plaintext.
const (
	tlsReadBudget = 2 * tlsRecord // bytes that an event loop receives from a connection per event
	tlsRecordCost = 1 << 10       // bytes of the budget that each record uses besides its own
	tlsReadAhead  = 2 << 10       // bytes that one system call receives beyond the current record
)

// recordReader reads from the socket for a tls.Conn, and tracks the record boundaries, which crypto/tls does not
// expose.
type recordReader struct {
	header    [5]byte // type, version and length of the next record
	headerLen int     // bytes of header that have arrived
	bodyLeft  int     // bytes of the current record that have not arrived
	filled    bool    // the last read filled its buffer, so the socket may hold more

	limited bool // within readAvailable
	budget  int  // bytes that may still be received, if limited
}

// mayHaveMore reports whether the client may have sent input that is not decrypted yet. r is nil without TLS.
func (r *recordReader) mayHaveMore() bool {
	return r != nil && (r.filled || r.headerLen > 0 || r.bodyLeft > 0)
}

// readAvailable appends the plaintext of all complete records to buf[:n], and returns the new length. It receives
// at most budget bytes from the socket. The error is os.ErrDeadlineExceeded if no complete record is left, and nil
// if buf is full.
func (r *recordReader) readAvailable(secured *tls.Conn, buf []byte, n, budget int) (int, error) {
	r.limited = true
	r.budget = budget
	var err error
	for err == nil && n < len(buf) {
		var more int
		more, err = secured.Read(buf[n:])
		n += more
	}
	r.limited = false
	switch err {
	case nil, io.EOF, os.ErrDeadlineExceeded:
		return n, err
	}
	// Drop the plaintext, so that requests are not charged when their replies cannot be sent.
	return 0, err
}

// receive reads ciphertext. It times out when the budget is spent, because a timeout leaves a tls.Conn usable, even
// in the middle of a record.
func (r *recordReader) receive(from io.Reader, b []byte) (int, error) {
	if r.limited {
		if r.budget <= 0 {
			return 0, os.ErrDeadlineExceeded
		}
		b = b[:min(len(b), r.budget, r.bodyLeft+tlsReadAhead)]
	}
	n, err := from.Read(b)
	records := r.trackRecords(b[:n])
	r.budget -= n + records*tlsRecordCost
	r.filled = n == len(b)
	if !r.filled {
		r.budget = 0 // the socket is empty, so save the system call that would confirm it
	}
	return n, err
}

// trackRecords advances over received bytes, and returns the number of record headers that they complete.
func (r *recordReader) trackRecords(received []byte) (records int) {
	for len(received) > r.bodyLeft {
		received = received[r.bodyLeft:]
		r.bodyLeft = 0
		n := copy(r.header[r.headerLen:], received)
		received = received[n:]
		r.headerLen += n
		if r.headerLen == len(r.header) {
			r.headerLen = 0
			r.bodyLeft = int(binary.BigEndian.Uint16(r.header[3:]))
			records++
		}
	}
	r.bodyLeft -= len(received)
	return records
}

// readBlocking waits for input on the connection's goroutine. With TLS, it returns all buffered records and not
// only the first, because the session must know whether a pipeline has ended.
func (c *conn) readBlocking(buf []byte) (int, error) {
	n, err := c.nc.Read(buf)
	if c.records == nil || err != nil {
		return n, err
	}
	n, err = c.records.readAvailable(c.nc.(*tls.Conn), buf, n, 0)
	if err == os.ErrDeadlineExceeded {
		return n, nil
	}
	return n, err
}
