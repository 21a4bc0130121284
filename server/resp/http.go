package resp

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/server/internal/disconnect"
)

// ErrHTTP means that a client speaks HTTP: a person with a browser or curl, a health check, or a browser that
// a foreign web page has made to send a request.
var ErrHTTP = &ProtocolError{"this is an HTTP request, and the port speaks the Redis protocol", disconnect.HTTP}

// httpText is what a person reads.
const httpText = "This port speaks the Redis protocol, not HTTP: use redis-cli, a Redis client or `stint call`. " +
	"Decisions are served over HTTP at --http-addr, health and metrics at --admin-addr.\n"

// AppendHTTP appends the answer to a client that speaks HTTP. Close the connection after it.
func AppendHTTP(dst []byte) []byte {
	dst = append(dst, "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length: "...)
	dst = strconv.AppendInt(dst, int64(len(httpText)), 10)
	return append(dst, "\r\n\r\n"+httpText...)
}

// isHTTP reports whether a line is the first of an HTTP request, or one that a web page can make a browser
// send here. Its next lines could be commands, so the connection must end at the first one.
func isHTTP(line []byte) bool {
	const n, version = len("POST "), len(" HTTP/1.1")
	if len(line) < n {
		return false
	}
	if bytes.EqualFold(line[:n], []byte("post ")) || bytes.EqualFold(line[:n], []byte("host:")) {
		return true
	}
	if len(line) < version || !bytes.HasPrefix(line[len(line)-version:], []byte(" HTTP/")) {
		return false
	}
	for _, method := range httpMethods {
		if bytes.HasPrefix(line, method) {
			return true
		}
	}
	return false
}

// httpMethods are the first words of HTTP requests, without POST. PRI begins HTTP/2. None of them is a
// command here.
var httpMethods = [][]byte{
	[]byte("GET "), []byte("HEAD "), []byte("PUT "), []byte("PATCH "), []byte("DELETE "),
	[]byte("OPTIONS "), []byte("CONNECT "), []byte("TRACE "), []byte("PRI "),
}
