// Package httpmatch reads the request that a gateway checks, and tells whether a rule applies to it.
//
// Backends disagree about what a request means, and its sender may be evading a limit. So a match uses the most
// lenient interpretation, an exclusion uses the strictest, and a key value is rejected if the interpretations
// differ.
package httpmatch

import (
	"bytes"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
	"unsafe"
)

// Facts is a bit set of request attributes.
type Facts uint8

// The request attributes that a gateway forwards in dedicated headers.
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

	// Known is the set of attributes that the gateway has forwarded unambiguously. Exclusions rely only on these.
	// The other attributes may describe the gateway's own request: for example, Client may be the gateway's
	// address.
	Known Facts

	// The methods compute these on first use, so that the work is done once per request instead of once per rule.
	host, path string
	method     string    // of upperMethod
	altPaths   [3]string // of alternativePaths
	barePath   string    // of plainPath
	plainHost  bool      // of hasPlainHost

	hostReady, altPathsReady, barePathReady, plainHostReady bool

	cache subjectCache
	buf   []byte // backing memory for the strings that the methods return
}

// Reset clears the request, and keeps its buffers for reuse.
func (r *Request) Reset() {
	r.cache.reset()
	*r = (Request{cache: r.cache, buf: r.buf[:0]})
	if cap(r.buf) > maxRetainedBuf {
		r.buf = nil
	}
}

// maxRetainedBuf is the largest buffer, in bytes, that Reset keeps. It suffices for all interpretations of a path of
// 4 KiB.
const maxRetainedBuf = 256 << 10

// bufStringFrom returns r.buf[begin:] as a string, without copying. The string stays valid even if r.buf is later
// reallocated.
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
	if !r.hostReady {
		r.hostReady = true
		host := r.RawHost
		if colon := strings.LastIndexByte(host, ':'); colon > strings.LastIndexByte(host, ']') {
			host = host[:colon]
		}
		r.host = strings.TrimSuffix(r.toLower(host), ".")
	}
	return r.host
}

// Path returns the path as the most lenient backend interprets it. Otherwise a caller could write //login or /LOGIN
// to avoid the limit of /login. The result is decoded and in lower case. It has no repeated slashes, dot segments
// or ;parameters. An invalid %xx stays as it is.
func (r *Request) Path() string {
	if r.path == "" {
		r.path = r.cleanPath(r.toLower(r.decodePath(false)), true)
	}
	return r.path
}

// alternativePaths returns the path as interpreted by backends that do not resolve dot segments, or do not split at
// %2F. It returns nil for an ordinary path.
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

// cleanPath is an allocation-free path.Clean for a path with a leading slash. If resolve is false, "." and ".." are
// kept as ordinary segments.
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

// SentPath returns the path of a URL exactly as the client sent it. URL.EscapedPath is not enough: it re-encodes a
// path that contains a byte such as "|", which turns %2F into a slash.
func SentPath(u *url.URL) string {
	raw, decoded := u.RawPath, u.Path
	for raw != "" && decoded != "" {
		c, size := unescapeFirstByte(raw)
		if c != decoded[0] || (c == '%' && size == 1) {
			break
		}
		raw, decoded = raw[size:], decoded[1:]
	}
	if raw != "" || decoded != "" { // RawPath is empty, or a handler changed Path without updating RawPath
		return u.EscapedPath()
	}
	return u.RawPath
}

// decodePath returns the decoded path with a leading slash, and without the ;parameters that servers in Java
// remove. With keepSlashes, %2F is left encoded.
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

// unescapeFirstByte decodes the first byte or %xx escape of raw, and returns the byte and the number of input bytes
// consumed.
func unescapeFirstByte(raw string) (c byte, size int) {
	if raw[0] == '%' && len(raw) > 2 {
		if high, low := hexDigit(raw[1]), hexDigit(raw[2]); high|low < 16 {
			return high<<4 | low, 3
		}
	}
	return raw[0], 1
}

// hexDigit returns the value of a hexadecimal digit, or 16 for any other byte.
func hexDigit(c byte) byte {
	switch {
	case c-'0' < 10:
		return c - '0'
	case c|0x20-'a' < 6:
		return c | 0x20 - 'a' + 10
	}
	return 16
}

// toLower is like strings.ToLower, but uses r.buf to avoid allocating.
func (r *Request) toLower(s string) string {
	same := 0
	for same < len(s) && s[same] < utf8.RuneSelf && s[same]-'A' >= 26 {
		same++
	}
	if same == len(s) {
		return s
	}
	begin := len(r.buf)
	buf := append(r.buf, s[:same]...)
	for _, c := range s[same:] {
		if c < utf8.RuneSelf {
			buf = append(buf, lowerByte(byte(c)))
		} else {
			buf = utf8.AppendRune(buf, unicode.ToLower(c))
		}
	}
	r.buf = buf
	return r.bufStringFrom(begin)
}

func lowerByte(c byte) byte {
	if c-'A' < 26 {
		return c | 0x20
	}
	return c
}

// withTrailingSlash returns a cleaned path with a trailing slash.
func (r *Request) withTrailingSlash(path string) string {
	if path == "/" {
		return path
	}
	begin := len(r.buf)
	r.buf = append(append(r.buf, path...), '/')
	return r.bufStringFrom(begin)
}

// HeaderValue returns the value of a header, or "" if the header is missing. ok is false if the header is repeated
// with different values, an empty one included, because the backend may use any of them.
func (r *Request) HeaderValue(name string) (value string, ok bool) {
	values := r.Header[name]
	if len(values) == 0 {
		return "", true
	}
	if slices.ContainsFunc(values[1:], func(v string) bool { return v != values[0] }) {
		return "", false
	}
	return values[0], true
}
