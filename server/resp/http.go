package resp

import (
	"bytes"
	"strconv"
)

// ErrHTTP means that a client sent an HTTP request: a user with a browser or curl, a health check, or a cross-site
// request from a web page.
var ErrHTTP = &ProtocolError{"this is an HTTP request, and the port speaks the Redis protocol", CauseHTTP}

// httpText is the body of the response to an HTTP request.
const httpText = "This port speaks the Redis protocol, not HTTP: use redis-cli, a Redis client or `stint call`. " +
	"Decisions are served over HTTP at --http-addr, health and metrics at --admin-addr.\n"

// AppendHTTP appends an HTTP 400 response for a client that sent HTTP to the RESP port. Close the connection after
// sending it.
func AppendHTTP(dst []byte) []byte {
	dst = append(dst, "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length: "...)
	dst = strconv.AppendInt(dst, int64(len(httpText)), 10)
	return append(dst, "\r\n\r\n"+httpText...)
}

// isHTTP reports whether line is an HTTP request line or a Host header. A web page can make a browser send a
// request whose later lines are valid commands (cross-protocol scripting), so the connection must be closed at
// once.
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

// httpMethods lists the HTTP methods other than POST, which isHTTP checks separately. PRI begins the HTTP/2
// preface.
var httpMethods = [][]byte{
	[]byte("GET "), []byte("HEAD "), []byte("PUT "), []byte("PATCH "), []byte("DELETE "),
	[]byte("OPTIONS "), []byte("CONNECT "), []byte("TRACE "), []byte("PRI "),
}
