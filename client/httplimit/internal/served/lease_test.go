package served

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
)

const bug = "a bug in the application"

type panickingWriter struct{ http.ResponseWriter }

func (panickingWriter) Header() http.Header { panic(bug) }

func TestAPanicAfterAdmissionReleasesTheLease(t *testing.T) {
	everywhere(t, func(t *testing.T, limits *client.Client) {
		ok := respond(http.StatusOK)
		denying := New(limits, "credits", sameKey, Refuse(func(http.ResponseWriter, *http.Request, *Decision) { panic(bug) }))
		for place, c := range map[string]struct {
			options []Option
			w       http.ResponseWriter
			next    http.Handler
		}{
			"Observe":     {options: []Option{Observe(func(*http.Request, *Decision, error) { panic(bug) })}, w: discard{}, next: ok},
			"the writer":  {w: panickingWriter{}, next: ok},
			"Refuse":      {w: discard{}, next: denying(ok)},
			"the handler": {w: discard{}, next: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(bug) })},
			"Refund":      {options: []Option{Refund(func(int) bool { panic(bug) })}, w: discard{}, next: ok},
		} {
			t.Run(place, func(t *testing.T) {
				key := func(*http.Request) string { return place }
				defer func() {
					if cause := recover(); cause != bug {
						t.Errorf("the panic is %v", cause)
					}
					wantStatus(t, send(New(limits, "running", key)(ok), "/"), http.StatusOK)
				}()
				New(limits, "running", key, c.options...)(c.next).ServeHTTP(c.w, httptest.NewRequest("GET", "/", nil))
			})
		}
	})
}
