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
		"no call":                 {nothing, nil, []int{200}},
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

func TestAPanicOfRefundDoesNotHideThatOfTheHandler(t *testing.T) {
	limited := New(alone(t), "exact", sameKey, Refund(func(int) bool { panic("refund") }))
	h := limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("handler") }))
	if got := panicText(func() { send(h, "/") }); got != "handler" {
		t.Errorf("the panic is %q", got)
	}
}
