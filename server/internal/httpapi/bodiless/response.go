package bodiless

import (
	"bytes"
	"net/http"
	"strconv"
)

// response is an http.ResponseWriter that buffers a whole response, and encodes it as net/http does for
// a body of up to 2 KiB. A larger body gets a Content-Length too, where net/http would send chunks.
type response struct {
	header  http.Header
	date    []byte
	message bytes.Buffer // empty until WriteHeader
	body    []byte

	hasContentType bool
	hasClose       bool // the handler has set "Connection: close"
}

func (w *response) Header() http.Header { return w.header }

// WriteHeader encodes the status line and the handler's fields. Later changes of the header have no effect.
func (w *response) WriteHeader(status int) {
	if w.message.Len() > 0 {
		return
	}
	w.message.WriteString("HTTP/1.1 ")
	w.writeInt(status)
	w.message.WriteByte(' ')
	w.message.WriteString(http.StatusText(status))
	w.message.WriteString("\r\n")
	_ = w.header.Write(&w.message)
	_, w.hasContentType = w.header["Content-Type"]
	connection := w.header["Connection"]
	w.hasClose = len(connection) > 0 && connection[0] == "close"
}

func (w *response) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	w.body = append(w.body, b...)
	return len(b), nil
}

// finish returns the encoded response, which is valid until w is used again, and resets w. The result keepAlive is
// false if the response closes the connection.
func (w *response) finish(method string, mayKeepAlive bool) (message []byte, keepAlive bool) {
	w.WriteHeader(http.StatusOK)
	isHead := method == http.MethodHead
	w.message.WriteString("Date: ")
	w.message.Write(w.date)
	if !isHead || len(w.body) > 0 {
		w.message.WriteString("\r\nContent-Length: ")
		w.writeInt(len(w.body))
	}
	if len(w.body) > 0 && !w.hasContentType {
		w.message.WriteString("\r\nContent-Type: ")
		w.message.WriteString(http.DetectContentType(w.body))
	}
	if !mayKeepAlive && !w.hasClose {
		w.message.WriteString("\r\nConnection: close")
	}
	w.message.WriteString("\r\n\r\n")
	if !isHead {
		w.message.Write(w.body)
	}
	message = w.message.Bytes()
	w.message.Reset()
	w.body = w.body[:0]
	clear(w.header)
	return message, mayKeepAlive && !w.hasClose
}

func (w *response) writeInt(n int) {
	w.message.Write(strconv.AppendInt(w.message.AvailableBuffer(), int64(n), 10))
}
