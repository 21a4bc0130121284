package httplimit

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/felixge/httpsnoop"
)

// unrouted is the Pattern of a preflight until a ServeMux sees it. That stores "" if it has no route, which tells its own
// 404 from a handler's.
const unrouted = "preflight"

// preflightHeaders are the header fields with which a CORS layer or a router answers a preflight.
type preflightHeaders struct{ cors, allow bool }

func findPreflightHeaders(h http.Header) preflightHeaders {
	cors := h["Access-Control-Allow-Methods"] != nil || h["Access-Control-Allow-Headers"] != nil ||
		headerListContains(h["Vary"], "Access-Control-Request-Method")
	return preflightHeaders{cors: cors, allow: h["Allow"] != nil}
}

// preflightObserver tells from the response whether a preflight has reached a handler.
type preflightObserver struct {
	onHandler  func() // is called once, before the caller gets the part of the response that shows it
	hideFields bool   // a free preflight is to lose the rate limit fields that it has got

	reachedHandler bool
	status         int  // 0 until the header is written
	looksLikeCORS  bool // the response is 2xx, has CORS fields and is empty so far

	original *http.Request // as the layer has got it
	r        *http.Request // as it has passed it on
	header   http.Header
	pattern  string // of r, as last seen
	noRoute  bool
	at       handlerPosition // of the latest use of the ResponseWriter

	// A layer that has set its fields and passed the request on has not answered it.
	outer  preflightHeaders // what was set further out
	passed preflightHeaders // that, and what was set before the request was last routed or passed on

	own  preflightHeaders // what the one who has answered has set
	body string           // so far, while it repeats Allow
}

// serve runs next, whose ResponseWriter keeps the optional interfaces of w.
func (o *preflightObserver) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	o.r, o.header, o.pattern = r, w.Header(), r.Pattern
	o.outer = findPreflightHeaders(o.header)
	o.passed = o.outer
	returned := false
	defer func() {
		if !returned {
			o.markHandlerReached()
		}
	}()
	next.ServeHTTP(httpsnoop.Wrap(w, o.hooks()), r)
	returned = true
	gaveUp := o.status == 0 && r.Context().Err() != nil // as a handler may before it has written anything
	if gaveUp || r.Method != http.MethodOptions {
		o.markHandlerReached()
	}
	o.observeStatus(http.StatusOK)
	if o.body != "" && strings.TrimSpace(o.body) != o.allowHeader() {
		o.markHandlerReached()
	}
}

func (o *preflightObserver) hooks() httpsnoop.Hooks {
	return httpsnoop.Hooks{
		Header: func(next httpsnoop.HeaderFunc) httpsnoop.HeaderFunc {
			return func() http.Header {
				o.trackRouting()
				return next()
			}
		},
		WriteHeader: func(next httpsnoop.WriteHeaderFunc) httpsnoop.WriteHeaderFunc {
			return func(status int) {
				o.observeStatus(status)
				next(status)
			}
		},
		Write: func(next httpsnoop.WriteFunc) httpsnoop.WriteFunc {
			return func(b []byte) (int, error) {
				o.observeBody(b)
				return next(b)
			}
		},
		ReadFrom: func(next httpsnoop.ReadFromFunc) httpsnoop.ReadFromFunc {
			return func(src io.Reader) (int64, error) { return next(io.TeeReader(src, o)) }
		},
		Flush: func(next httpsnoop.FlushFunc) httpsnoop.FlushFunc {
			return func() {
				o.observeStatus(http.StatusOK)
				next()
			}
		},
		Hijack: func(next httpsnoop.HijackFunc) httpsnoop.HijackFunc {
			return func() (net.Conn, *bufio.ReadWriter, error) {
				o.markHandlerReached()
				return next()
			}
		},
	}
}

// Write takes the body that is sent by ReadFrom.
func (o *preflightObserver) Write(b []byte) (int, error) {
	o.observeBody(b)
	return len(b), nil
}

// trackRouting looks whether the request has been routed or passed on since the last use of the ResponseWriter.
func (o *preflightObserver) trackRouting() {
	if o.status != 0 {
		return
	}
	at, routed := currentHandlerPosition(), o.r.Pattern != o.pattern
	if routed || at.depth > o.at.depth {
		o.passed = findPreflightHeaders(o.header)
	}
	o.at = at
	if routed {
		o.pattern, o.noRoute = o.r.Pattern, o.r.Pattern == ""
		if o.original.Pattern != o.pattern { // an outer layer judges the same response, and cannot wait for the copy back
			o.original.Pattern = o.pattern
		}
	}
}

func (o *preflightObserver) observeStatus(status int) {
	informational := status < http.StatusOK && status != http.StatusSwitchingProtocols
	if o.status != 0 || informational {
		return
	}
	o.trackRouting()
	o.status, o.own = status, findPreflightHeaders(o.header)
	o.looksLikeCORS = status/100 == 2 && (o.own.cors || o.header["Access-Control-Allow-Origin"] != nil)
	others := o.passed
	if strings.HasPrefix(o.pattern, "OPTIONS ") { // such a route is there to answer for the layers inside the limiter
		others = o.outer
	}
	o.own.cors = o.own.cors && !others.cors
	o.own.allow = o.own.allow && !others.allow && status/100 == 2
	if !o.answeredByRouter() && !o.own.cors && !o.own.allow {
		o.markHandlerReached()
	}
	if o.hideFields && !o.reachedHandler {
		for _, name := range rateLimitHeaders {
			o.header.Del(name)
		}
	}
}

func (o *preflightObserver) observeBody(b []byte) {
	o.observeStatus(http.StatusOK)
	o.looksLikeCORS = o.looksLikeCORS && len(b) == 0
	if len(b) == 0 || o.reachedHandler || o.answeredByRouter() {
		return
	}
	if !o.own.allow || len(o.body)+len(b) > len(o.allowHeader())+len("\r\n") {
		o.markHandlerReached()
		return
	}
	o.body += string(b)
}

func (o *preflightObserver) allowHeader() string { return strings.Join(o.header["Allow"], ", ") }

// answeredByRouter reports whether the response is a router's own. Other routers than ServeMux show that only by a 405.
func (o *preflightObserver) answeredByRouter() bool {
	inRoute := o.pattern != "" && o.pattern != unrouted
	return o.at.byMux || (o.status == http.StatusMethodNotAllowed && !inRoute) || (o.status == http.StatusNotFound && o.noRoute)
}

// answeredByInnerCORS reports whether a CORS layer inside the middleware has answered.
func (o *preflightObserver) answeredByInnerCORS() bool { return !o.reachedHandler && o.own.cors }

func (o *preflightObserver) markHandlerReached() {
	if !o.reachedHandler {
		o.reachedHandler = true
		o.onHandler()
	}
}
