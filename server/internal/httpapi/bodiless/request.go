package bodiless

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

const (
	readBufferSize = 4 << 10 // as in net/http

	// maxFields is the number of header lines above which net/http decides. It is below the limit that newer versions
	// of Go apply in the server, but not in ReadRequest.
	maxFields = 200

	// requestPrefix is the number of bytes that net/http awaits before a kept-alive connection stops being idle.
	requestPrefix = 4
)

// headReader reads request heads with net/http's parser. It records the input from the start of the current request,
// so that net/http can read a request again from its first byte.
type headReader struct {
	conn     net.Conn
	config   *http.Server
	buffered *bufio.Reader // reads from the headReader itself

	lastMethod string // of the last request that was served; empty on a new connection

	parsing  bool
	recorded []byte
	deadline time.Time // of the current request; zero until it is needed
	err      error     // from conn, while parsing
	tooLarge bool
}

func (h *headReader) init(c net.Conn, config *http.Server) {
	h.conn = c
	h.config = config
	h.buffered = bufio.NewReaderSize(h, readBufferSize)
}

// awaitRequest waits for the start of a request. It returns false if the connection fails or times out first.
func (h *headReader) awaitRequest() bool {
	if h.lastMethod == "" {
		_, err := h.buffered.Peek(1)
		h.deadline = time.Now().Add(h.config.ReadTimeout) // for a body; the head keeps the new connection's deadline
		return err == nil
	}
	prefix, err := h.buffered.Peek(requestPrefix)
	if err != nil {
		return false
	}
	if h.lastMethod == http.MethodPost { // net/http tolerates the line breaks that old clients send after a POST
		_, _ = h.buffered.Discard(len(prefix) - len(bytes.TrimLeft(prefix, "\r\n")))
	}
	return true
}

// readRequest reads the head of a request. It returns nil if the request needs net/http.
func (h *headReader) readRequest() *http.Request {
	received, _ := h.buffered.Peek(h.buffered.Buffered())
	h.recorded = append(h.recorded[:0], received...)
	h.parsing = true
	r, err := http.ReadRequest(h.buffered)
	h.parsing = false
	if err != nil || h.err != nil || h.tooLarge || !isPlain(r) {
		return nil
	}
	return r
}

// Read is called by buffered. While a head is parsed, that happens only if the head arrives in pieces.
func (h *headReader) Read(b []byte) (int, error) {
	if !h.parsing {
		return h.conn.Read(b)
	}
	if h.err != nil {
		return 0, h.err
	}
	if len(h.recorded)+len(b) > h.config.MaxHeaderBytes {
		h.tooLarge = true
		return 0, io.ErrShortBuffer
	}
	h.startDeadline()
	var n int
	n, h.err = h.conn.Read(b)
	h.recorded = append(h.recorded, b[:n]...)
	return n, h.err
}

// startDeadline starts the read timeout of the current request, unless the timeout runs already.
func (h *headReader) startDeadline() {
	if h.deadline.IsZero() {
		h.deadline = time.Now().Add(h.config.ReadTimeout)
		_ = h.conn.SetReadDeadline(h.deadline)
	}
}

// finishRequest forgets a request that was served.
func (h *headReader) finishRequest(method string) {
	h.lastMethod = method
	h.deadline = time.Time{}
	if cap(h.recorded) > readBufferSize {
		h.recorded = nil
	}
}

// rewind returns the connection as it was at the start of the current request.
func (h *headReader) rewind() *replayConn {
	h.startDeadline()
	c := &replayConn{Conn: h.conn, pending: h.recorded, err: h.err, deadline: h.deadline}
	if h.lastMethod != "" {
		c.primer = primer
		c.discardsWrite.Store(true)
		// The line breaks after a POST counted towards requestPrefix, so the rest can be shorter. Such a line is
		// malformed or truncated, and stays so with padding.
		for len(c.pending) > 0 && len(c.pending) < requestPrefix {
			c.pending = append(c.pending, ' ')
		}
	}
	return c
}

// isPlain reports whether r is an HTTP/1.1 request without a body that passes the checks which http.Server makes after
// parsing. The parser has already checked the header values.
func isPlain(r *http.Request) bool {
	if r.Proto != "HTTP/1.1" || r.Body != http.NoBody || r.Host == "" || !httpguts.ValidHostHeader(r.Host) {
		return false
	}
	fields := 0
	for name, values := range r.Header {
		// The server, unlike the parser, also finds the token in a malformed list such as "a close".
		mayClose := name == "Connection" && !r.Close && strings.Contains(strings.ToLower(values[0]), "close")
		if mayClose || name == "Expect" || !httpguts.ValidHeaderFieldName(name) {
			return false
		}
		fields += len(values)
	}
	return fields <= maxFields
}
