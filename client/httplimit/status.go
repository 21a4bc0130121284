package httplimit

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/felixge/httpsnoop"
)

// serveAndReportStatus runs next, and then calls report with the response's status. A panic before the status counts
// as 500, and continues after the call. report is not called if the handler takes over the connection, or aborts
// or returns before the status: a framework may still write an error in place of net/http's implicit 200.
//
// hasWritten is false if the handler has not even called WriteHeader with a code that is no final status.
func serveAndReportStatus(w http.ResponseWriter, r *http.Request, next http.Handler, report func(status int)) (hasWritten bool) {
	var status firstStatus
	defer func() {
		if cause := recover(); cause != nil {
			defer panic(cause) // deferred, so that a panic in report cannot replace it
			if !isAbort(cause) {
				status.set(http.StatusInternalServerError)
			}
		}
		if code := int(status.code.Load()); code >= http.StatusOK {
			report(code)
		}
	}()
	next.ServeHTTP(status.watch(w), r)
	return status.code.Load() != 0 || status.hasWrittenHeader.Load()
}

// isAbort reports whether a panic's value says that the request was abandoned. Refunding such a request would let
// callers get its work for free by hanging up.
func isAbort(cause any) bool {
	err, _ := cause.(error)
	return errors.Is(err, http.ErrAbortHandler) || errors.Is(err, context.Canceled)
}

// firstStatus keeps the first status that it is given, as a response does. It is 0 until then.
type firstStatus struct {
	code             atomic.Int32
	hasWrittenHeader atomic.Bool // with any code, such as the -1 by which the manual's recipe for Gin reports no status
}

func (s *firstStatus) set(code int) { s.code.CompareAndSwap(0, int32(code)) }

// watch returns a ResponseWriter that has the same interfaces as w, and records its status in s. A hijacked
// connection gets the status 101.
func (s *firstStatus) watch(w http.ResponseWriter) http.ResponseWriter {
	return httpsnoop.Wrap(w, httpsnoop.Hooks{
		WriteHeader: func(next httpsnoop.WriteHeaderFunc) httpsnoop.WriteHeaderFunc {
			return func(code int) {
				next(code)
				s.hasWrittenHeader.Store(true)
				if code >= http.StatusOK || code == http.StatusSwitchingProtocols { // after another 1xx, the final status follows
					s.set(code)
				}
			}
		},
		Write: func(next httpsnoop.WriteFunc) httpsnoop.WriteFunc {
			return func(b []byte) (int, error) {
				s.set(http.StatusOK)
				return next(b)
			}
		},
		ReadFrom: func(next httpsnoop.ReadFromFunc) httpsnoop.ReadFromFunc {
			return func(source io.Reader) (int64, error) {
				n, err := next(source)
				if n > 0 { // net/http sends no status for an empty or failing source
					s.set(http.StatusOK)
				}
				return n, err
			}
		},
		Flush: func(next httpsnoop.FlushFunc) httpsnoop.FlushFunc {
			return func() {
				s.set(http.StatusOK)
				next()
			}
		},
		Hijack: func(next httpsnoop.HijackFunc) httpsnoop.HijackFunc {
			return func() (net.Conn, *bufio.ReadWriter, error) {
				conn, buffers, err := next()
				if err == nil {
					s.set(http.StatusSwitchingProtocols)
				}
				return conn, buffers, err
			}
		},
	})
}
