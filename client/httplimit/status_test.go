package httplimit

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

type hijackable struct{ *httptest.ResponseRecorder }

func (hijackable) Hijack() (net.Conn, *bufio.ReadWriter, error) { return nil, nil, nil }

func TestTheStatusThatRefundGets(t *testing.T) {
	bug := errors.New("a bug")
	nothing := func(http.ResponseWriter) {}
	sending := func(status int) func(http.ResponseWriter) {
		return func(w http.ResponseWriter) { w.WriteHeader(status) }
	}
	for name, c := range map[string]struct {
		before func(http.ResponseWriter)
		cause  any
		want   []int
	}{
		"no call":                 {nothing, nil, nil},
		"an empty response":       {sending(http.StatusOK), nil, []int{200}},
		"only hints":              {sending(http.StatusEarlyHints), nil, nil},
		"a panic":                 {nothing, bug, []int{500}},
		"a panic with text":       {nothing, "a bug", []int{500}},
		"a panic after hints":     {sending(http.StatusEarlyHints), bug, []int{500}},
		"a panic after a status":  {sending(401), bug, []int{401}},
		"a panic after a write":   {func(w http.ResponseWriter) { _, _ = io.WriteString(w, "a") }, bug, []int{200}},
		"a panic after a flush":   {func(w http.ResponseWriter) { _ = http.NewResponseController(w).Flush() }, bug, []int{200}},
		"an abort":                {nothing, http.ErrAbortHandler, nil},
		"an abort after a status": {sending(502), http.ErrAbortHandler, []int{502}},
		"a cancellation":          {nothing, fmt.Errorf("query: %w", context.Canceled), nil},
		"an upgrade":              {sending(http.StatusSwitchingProtocols), bug, nil},
		"a hijacked connection":   {func(w http.ResponseWriter) { _, _, _ = http.NewResponseController(w).Hijack() }, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			captureLog(t)
			var got []int
			limits := alone(t)
			refund := Refund(func(status int) bool {
				got = append(got, status)
				return true
			})
			h := New(limits, "exact", sameKey, refund)(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				c.before(w)
				if c.cause != nil {
					panic(c.cause)
				}
			}))
			defer func() {
				if cause := recover(); cause != c.cause || !slices.Equal(got, c.want) {
					t.Errorf("the panic is %v, and the function got %v, want %v", cause, got, c.want)
				}
				wantCharged(t, limits, int64(1-len(c.want)))
			}()
			h.ServeHTTP(hijackable{httptest.NewRecorder()}, from("192.0.2.1:80"))
		})
	}
}

// unwrappable hides the optional interfaces of a writer, as logging middleware does.
type unwrappable struct{ http.ResponseWriter }

func (w unwrappable) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// lazyWriter accepts any code and sends nothing, as Gin's writer does.
type lazyWriter struct{ http.ResponseWriter }

func (lazyWriter) WriteHeader(int) {}

func TestOneWarningIfAHandlerWritesNothing(t *testing.T) {
	nothing := func(http.ResponseWriter) {}
	hijack := func(w http.ResponseWriter) { _, _, _ = http.NewResponseController(w).Hijack() }
	recorder := httptest.NewRecorder()
	plain, upgrade := from("192.0.2.1:80"), from("192.0.2.1:80", "Upgrade", "websocket")
	refund := Refund(func(int) bool { return true })
	for name, c := range map[string]struct {
		w        http.ResponseWriter
		r        *http.Request
		handle   func(http.ResponseWriter)
		hangsUp  bool
		warnings int
	}{
		"nothing":                 {w: recorder, r: plain, handle: nothing, warnings: 1},
		"a status":                {w: recorder, r: plain, handle: func(w http.ResponseWriter) { w.WriteHeader(http.StatusOK) }},
		"a body":                  {w: recorder, r: plain, handle: func(w http.ResponseWriter) { _, _ = io.WriteString(w, "a") }},
		"no status, on purpose":   {w: lazyWriter{recorder}, r: plain, handle: func(w http.ResponseWriter) { w.WriteHeader(-1) }},
		"a hang-up":               {w: recorder, r: plain, handle: nothing, hangsUp: true},
		"an abort":                {w: recorder, r: plain, handle: func(http.ResponseWriter) { panic(http.ErrAbortHandler) }},
		"a hijack":                {w: hijackable{recorder}, r: plain, handle: hijack},
		"a hijack through Unwrap": {w: unwrappable{hijackable{recorder}}, r: upgrade, handle: hijack},
	} {
		for setup, want := range map[string]int{"a refund": c.warnings, "a lease": c.warnings, "neither": 0} {
			out, limits := captureLog(t), alone(t)
			limited := map[string]func(http.Handler) http.Handler{
				"a refund": New(limits, "exact", sameKey, refund), "a lease": New(limits, "running", sameKey), "neither": New(limits, "exact", sameKey),
			}[setup]
			for range 2 {
				ctx, cancel := context.WithCancel(t.Context())
				h := limited(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					if c.hangsUp {
						cancel()
					}
					c.handle(w)
				}))
				panicText(func() { h.ServeHTTP(c.w, c.r.WithContext(ctx)) })
				cancel()
			}
			if got := strings.Count(out.String(), "has written nothing"); got != want {
				t.Errorf("%s with %s: %d warnings, want %d", name, setup, got, want)
			}
		}
	}
}

func TestAPanicOfRefundDoesNotHideThatOfTheHandler(t *testing.T) {
	limited := New(alone(t), "exact", sameKey, Refund(func(int) bool { panic("refund") }))
	h := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("handler") }))
	if got := panicText(func() { send(h, "/") }); got != "handler" {
		t.Errorf("the panic is %q", got)
	}
}
