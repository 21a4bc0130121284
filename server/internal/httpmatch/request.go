// Package httpmatch reads the request that a gateway checks, and tells whether a rule applies to it.
//
// Backends disagree about what a request means, and its sender may be evading a limit. So a match takes the most
// tolerant reading, an exclusion the strictest, and a key is refused if the readings differ.
package httpmatch

import (
	"bytes"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/stint-dev/stint/engine/caller"
)

// Facts is a set of the parts of a request.
type Facts uint8

// The parts that a gateway passes on in headers of its own.
const (
	Method Facts = 1 << iota
	Host
	URI
	Client
)

// Request is the request that a gateway checks. Strings from its methods are valid until Reset.
type Request struct {
	Method, RawHost string
	RawPath, Query  string // as SplitURI returns them
	Header          http.Header
	Client          netip.Addr

	// Known are the parts that the gateway has stated beyond doubt. The others may be those of the check itself,
	// such as the gateway's own address, so no exclusion rests on them.
	Known Facts

	host, path    string    // normalized on first use
	altPaths      [3]string // of alternativePaths
	altPathsReady bool      // for others
	buf           []byte    // memory of the strings that are made here
}

// Reset empties the request, and keeps its memory for the next one.
func (r *Request) Reset() {
	*r = (Request{buf: r.buf[:0]})
	if cap(r.buf) > maxRetainedBuf {
		r.buf = nil
	}
}

// maxRetainedBuf is the most memory that Reset keeps, bytes.
const maxRetainedBuf = 64 << 10

// bufStringFrom returns what was appended to r.text. It stays where it is, even if the memory has to grow.
func (r *Request) bufStringFrom(begin int) string {
	return unsafe.String(unsafe.SliceData(r.buf[begin:]), len(r.buf)-begin)
}

// SplitURI returns the path and the query of a request target, which may be a complete URL.
func SplitURI(uri string) (rawPath, query string) {
	uri, query, _ = strings.Cut(uri, "?")
	uri, _, _ = strings.Cut(uri, "#")
	if uri == "" || uri[0] == '/' {
		return uri, query
	}
	if _, rest, ok := strings.Cut(uri, "://"); ok {
		if slash := strings.IndexByte(rest, '/'); slash >= 0 {
			return rest[slash:], query
		}
		return "/", query
	}
	return uri, query
}

// Host returns the host in lower case, without a port or a dot at the end.
func (r *Request) Host() string {
	if r.host == "" {
		host := r.RawHost
		if colon := strings.LastIndexByte(host, ':'); colon > strings.LastIndexByte(host, ']') {
			host = host[:colon]
		}
		r.host = strings.TrimSuffix(r.toLower(host), ".")
	}
	return r.host
}

// Path returns the path as the most tolerant backend reads it. Otherwise a caller could write //login or
// /LOGIN to avoid the limit of /login. It is decoded, in lower case, and without //, ., .. and parameters. An
// invalid %xx stays as it is.
func (r *Request) Path() string {
	if r.path == "" {
		r.path = r.cleanPath(r.toLower(r.decodePath(false)), true)
	}
	return r.path
}

// alternativePaths returns the path as backends read it that do not resolve dot segments, or do not split at %2F. It is
// empty for an ordinary path.
func (r *Request) alternativePaths() []string {
	if !r.altPathsReady {
		r.altPathsReady = true
		raw := r.toLower(r.RawPath)
		if strings.Contains(raw, "%2f") || strings.Contains(raw, "%2e") || strings.Contains(raw, "/.") {
			split, whole := r.toLower(r.decodePath(false)), r.toLower(r.decodePath(true))
			r.altPaths = [...]string{r.cleanPath(whole, true), r.cleanPath(split, false), r.cleanPath(whole, false)}
		}
	}
	if r.altPaths[0] == "" {
		return nil
	}
	return r.altPaths[:]
}

// cleanPath is path.Clean, which would allocate, for a path with a leading slash. Without resolve, . and .. are names.
func (r *Request) cleanPath(p string, resolve bool) string {
	if !strings.HasSuffix(p, "/") && !strings.Contains(p, "//") && !strings.Contains(p, "/.") {
		return p
	}
	begin := len(r.buf)
	for segment := range strings.SplitSeq(p, "/") {
		switch {
		case segment == "", resolve && segment == ".":
		case resolve && segment == "..":
			r.buf = r.buf[:begin+max(bytes.LastIndexByte(r.buf[begin:], '/'), 0)]
		default:
			r.buf = append(append(r.buf, '/'), segment...)
		}
	}
	if len(r.buf) == begin {
		return "/"
	}
	return r.bufStringFrom(begin)
}

// SentPath returns the path of a URL as the client has written it. EscapedPath encodes a path anew if it has a byte
// like |, which turns %2F into a slash.
func SentPath(u *url.URL) string {
	raw, decoded := u.RawPath, u.Path
	for raw != "" && decoded != "" {
		c, size := unescapeFirstByte(raw)
		if c != decoded[0] || (c == '%' && size == 1) {
			break
		}
		raw, decoded = raw[size:], decoded[1:]
	}
	if raw != "" || decoded != "" { // RawPath is not needed, or a handler has changed Path alone
		return u.EscapedPath()
	}
	return u.RawPath
}

// decodePath returns the decoded path with a leading slash, and without the ;parameters that servers in Java remove.
// With keepSlashes, %2F stays.
func (r *Request) decodePath(keepSlashes bool) string {
	raw := r.RawPath
	if strings.HasPrefix(raw, "/") && strings.IndexByte(raw, '%') < 0 && strings.IndexByte(raw, ';') < 0 {
		return raw
	}
	begin := len(r.buf)
	r.buf = append(r.buf, '/')
	for raw = strings.TrimPrefix(raw, "/"); raw != ""; {
		c, size := unescapeFirstByte(raw)
		switch {
		case raw[0] == ';':
			size = strings.IndexByte(raw, '/')
			if size < 0 {
				size = len(raw)
			}
		case c == '/' && keepSlashes:
			r.buf = append(r.buf, raw[:size]...)
		default:
			r.buf = append(r.buf, c)
		}
		raw = raw[size:]
	}
	return r.bufStringFrom(begin)
}

// percentDecode replaces each valid %xx.
func (r *Request) percentDecode(raw string) string {
	if strings.IndexByte(raw, '%') < 0 {
		return raw
	}
	begin := len(r.buf)
	for raw != "" {
		c, size := unescapeFirstByte(raw)
		r.buf, raw = append(r.buf, c), raw[size:]
	}
	return r.bufStringFrom(begin)
}

// unescapeFirstByte returns the first byte that raw stands for, and the length of its spelling.
func unescapeFirstByte(raw string) (c byte, size int) {
	if raw[0] == '%' && len(raw) > 2 {
		if high, low := hexDigit(raw[1]), hexDigit(raw[2]); high|low < 16 {
			return high<<4 | low, 3
		}
	}
	return raw[0], 1
}

// hexDigit returns the value of a digit, or 16.
func hexDigit(c byte) byte {
	switch {
	case c-'0' < 10:
		return c - '0'
	case c|0x20-'a' < 6:
		return c | 0x20 - 'a' + 10
	}
	return 16
}

// toLower is strings.ToLower, which would allocate.
func (r *Request) toLower(s string) string {
	upper := false
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return strings.ToLower(s)
		}
		upper = upper || s[i]-'A' < 26
	}
	if !upper {
		return s
	}
	begin := len(r.buf)
	for i := range len(s) {
		r.buf = append(r.buf, lowerByte(s[i]))
	}
	return r.bufStringFrom(begin)
}

func lowerByte(c byte) byte {
	if c-'A' < 26 {
		return c | 0x20
	}
	return c
}

// withTrailingSlash returns a cleaned path with a trailing slash. The result is valid until the next call of any method.
func (r *Request) withTrailingSlash(path string) string {
	if path == "/" {
		return path
	}
	begin := len(r.buf)
	r.buf = append(append(r.buf, path...), '/')
	s := r.bufStringFrom(begin)
	r.buf = r.buf[:begin] // or a long path would be kept once for each rule
	return s
}

// Single returns the value of a header. One with different values counts as missing, because the backend may use
// either.
func (r *Request) Single(name string) string {
	values := r.Header[name]
	if len(values) == 0 || slices.ContainsFunc(values[1:], func(v string) bool { return v != values[0] }) {
		return ""
	}
	return values[0]
}

// Cookie is Single for a cookie.
func (r *Request) Cookie(name string) string {
	if value, differs := caller.Cookie(r.Header["Cookie"], name); !differs {
		return value
	}
	return ""
}
