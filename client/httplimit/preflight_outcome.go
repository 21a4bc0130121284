package httplimit

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/felixge/httpsnoop"
)

// unrouted is a placeholder for a preflight's Request.Pattern. A ServeMux without a matching route overwrites it
// with "", which distinguishes the mux's own 404 from a handler's 404.
const unrouted = "preflight"

// preflightHeaders records which typical headers of a preflight response are present: CORS headers, or a router's
// Allow header.
type preflightHeaders struct{ cors, allow bool }

func findPreflightHeaders(h http.Header) preflightHeaders {
	cors := h["Access-Control-Allow-Methods"] != nil || h["Access-Control-Allow-Headers"] != nil ||
		headerListContains(h["Vary"], "Access-Control-Request-Method")
	return preflightHeaders{cors: cors, allow: h["Allow"] != nil}
}

// preflightObserver watches the response to a preflight, to infer whether the preflight reached an application
// handler.
type preflightObserver struct {
	onHandler  func() // called once, as soon as the preflight is found to have reached a handler
	hideFields bool   // remove the rate limit headers if the preflight reaches no handler

	reachedHandler bool
	status         int  // 0 until the header is written
	looksLikeCORS  bool // the response is 2xx, has CORS fields and is empty so far

	original *http.Request // the request as this layer received it
	r        *http.Request // the copy that was passed to the next handler
	header   http.Header
	pattern  string // the last observed value of r.Pattern
	noRoute  bool
	at       handlerPosition // where the ResponseWriter was last used

	// Headers from layers that passed the request on. They are ignored, because those layers did not write the
	// response.
	outer  preflightHeaders // set by layers outside this middleware
	passed preflightHeaders // set before the request was last routed or passed on, including outer

	own  preflightHeaders // set by the handler or layer that wrote the response
	body string           // the body so far, while it could still be a copy of the Allow header
}

// serve runs next with a wrapper of w that observes the response, and keeps w's optional interfaces.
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
	gaveUp := o.status == 0 && r.Context().Err() != nil // a cancelled handler may return without writing anything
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

// Write observes the body bytes that are sent through ReadFrom.
func (o *preflightObserver) Write(b []byte) (int, error) {
	o.observeBody(b)
	return len(b), nil
}

// trackRouting detects whether the request has been routed or passed on since the last use of the ResponseWriter.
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
		if o.original.Pattern != o.pattern { // copy Pattern back early, because an outer layer may be observing this response too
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
	if strings.HasPrefix(o.pattern, "OPTIONS ") { // on an explicit OPTIONS route, headers from inner layers count as the route's own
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

// answeredByRouter reports whether a router generated the response itself. Routers other than ServeMux are
// recognized only by a 405.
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
