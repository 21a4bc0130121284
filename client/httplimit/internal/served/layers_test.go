package served

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
)

// wantCharged checks what the key k has used of the policy exact.
func wantCharged(t *testing.T, c *client.Client, want int64) {
	t.Helper()
	r, err := c.Limit(t.Context(), "exact", "k", client.Cost(0))
	if err != nil || 10-r.Remaining != want {
		t.Errorf("%d are charged, want %d; error %v", 10-r.Remaining, want, err)
	}
}

func TestRefundsInLayers(t *testing.T) {
	// The costs from the outermost layer on. Those of layers that refund are negative.
	for _, c := range []struct {
		costs []int64
		want  int64
	}{
		{[]int64{-1, 5}, 5}, {[]int64{-5, 1}, 1}, {[]int64{1, -5}, 1}, {[]int64{5, -3}, 5}, {[]int64{-3, -5}, 0}, {[]int64{-2, -7, 4}, 4},
	} {
		t.Run(fmt.Sprint(c.costs), func(t *testing.T) {
			everywhere(t, func(t *testing.T, limits *client.Client) {
				_, _ = limits.Limit(t.Context(), "exact", "k", client.Cost(2)) // so that refunding too much shows
				h := respond(http.StatusOK)
				for _, cost := range slices.Backward(c.costs) {
					h = New(limits, "exact", sameKey, costing(max(cost, -cost)), Refund(func(int) bool { return cost < 0 }))(h)
				}
				wantStatus(t, send(h, "/"), http.StatusOK)
				wantCharged(t, limits, 2+c.want)
			})
		})
	}
}

// subrequest is what a batch handler makes of its request.
func subrequest(r *http.Request) *http.Request {
	sub, _ := http.NewRequestWithContext(r.Context(), "GET", "/work", nil)
	sub.Header, sub.RemoteAddr = r.Header, r.RemoteAddr
	return sub
}

func TestABatchPaysForItsSubrequests(t *testing.T) {
	shallowCopy := func(r *http.Request) *http.Request {
		sub := *r
		sub.URL = subrequest(r).URL
		return &sub
	}
	for name, c := range map[string]struct {
		outer  string
		derive func(*http.Request) *http.Request
		want   int
	}{
		"new requests":                   {"exact", subrequest, 9},
		"new requests, an inner limit":   {"token-bucket:99:1/h", subrequest, 10},
		"shallow copies":                 {"exact", shallowCopy, 10},
		"shallow copies, an inner limit": {"token-bucket:99:1/h", shallowCopy, 10},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				limits, mux := alone(t), http.NewServeMux()
				root := New(limits, c.outer, sameKey)(mux)
				runs := make(chan struct{}, 30)
				mux.Handle("/work", New(limits, "exact", sameKey)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
					runs <- struct{}{}
					time.Sleep(time.Second) // so that they overlap
				})))
				mux.HandleFunc("/batch", func(_ http.ResponseWriter, r *http.Request) {
					var all sync.WaitGroup
					for range cap(runs) {
						all.Go(func() { root.ServeHTTP(discard{}, c.derive(r)) })
					}
					all.Wait()
				})
				send(root, "/batch")
				if len(runs) != c.want {
					t.Errorf("%d have run, want %d", len(runs), c.want)
				}
			})
		})
	}
}

func TestLayersSideBySideEachPayAndKeepTheirCharge(t *testing.T) {
	c := alone(t)
	first := New(c, "exact", sameKey, costing(3))(respond(http.StatusOK))
	second := New(c, "exact", sameKey, costing(3), And("ten", sameKey))(respond(http.StatusOK))
	send(New(c, "exact", sameKey, Refund(func(int) bool { return true }))(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first.ServeHTTP(w, r)
		second.ServeHTTP(w, r)
	})), "/")
	wantCharged(t, c, 1+2+2)
}

func TestOuterCodeSeesPathValuesAndANewContext(t *testing.T) {
	type userKey struct{}
	c, mux := alone(t), http.NewServeMux()
	mux.HandleFunc("/users/{id}", func(_ http.ResponseWriter, r *http.Request) {
		*r = *r.WithContext(context.WithValue(r.Context(), userKey{}, "alice"))
	})
	mux.HandleFunc("/panic/{id}", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	limited := New(c, "exact", sameKey)
	h, r := limited(limited(mux)), httptest.NewRequest("GET", "/users/7", nil)
	for range 3 {
		h.ServeHTTP(discard{}, r)
	}
	if r.PathValue("id") != "7" || r.Context().Value(userKey{}) != "alice" {
		t.Errorf("the ID is %q, and the context %v", r.PathValue("id"), r.Context())
	}
	wantCharged(t, c, 3) // although the request has kept the context of the first time

	r = httptest.NewRequestWithContext(t.Context(), "GET", "/panic/8", nil)
	defer func() {
		if recover() == nil || r.PathValue("id") != "8" || r.Context() != t.Context() {
			t.Errorf("after a panic, the ID is %q, and the context %v", r.PathValue("id"), r.Context())
		}
	}()
	h.ServeHTTP(discard{}, r)
}

func TestAnUnchangedRequestIsNotWritten(t *testing.T) {
	r := httptest.NewRequest("GET", "/", nil)
	New(alone(t), "exact", sameKey)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { r.Host = "changed" })).ServeHTTP(discard{}, r)
	if r.Host != "changed" {
		t.Errorf("the host is %q again", r.Host)
	}
}

func TestOnlyTheSameRequestIsChargedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		derive func(*http.Request) *http.Request
		want   int64
	}{
		"another context value": {func(r *http.Request) *http.Request { return r.WithContext(context.WithoutCancel(r.Context())) }, 3},
		"another URI":           {subrequest, 4},
		"another context":       {func(r *http.Request) *http.Request { return r.WithContext(context.Background()) }, 4},
		"another header":        {func(r *http.Request) *http.Request { return r.Clone(r.Context()) }, 4},
	} {
		t.Run(name, func(t *testing.T) {
			limits := alone(t)
			limited := New(limits, "exact", sameKey)
			send(limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				for range 3 {
					limited(respond(http.StatusOK)).ServeHTTP(w, c.derive(r))
				}
			})), "/")
			wantCharged(t, limits, c.want)
		})
	}
	first, second := alone(t), alone(t)
	send(New(first, "exact", sameKey)(New(second, "exact", sameKey)(respond(http.StatusOK))), "/")
	wantCharged(t, second, 1)
}

func TestALeaseInLayers(t *testing.T) {
	everywhere(t, func(t *testing.T, c *client.Client) {
		held := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if r, err := c.Limit(t.Context(), "running", "k", client.Peek()); err != nil || r.Allowed {
				t.Errorf("no lease is held: %+v, %v", r, err)
			}
		})
		running := func(word string) func(http.Handler) http.Handler {
			return New(c, "exact", sameKey, AndRunning(word, sameKey))
		}
		wantStatus(t, send(running("running")(running("running@pro")(running("running")(held))), "/"), http.StatusOK)
		inTurn := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			running("running")(held).ServeHTTP(w, r)
			running("running")(held).ServeHTTP(w, r)
		})
		wantStatus(t, send(New(c, "exact", sameKey)(inTurn), "/"), http.StatusOK)
		wantCharged(t, c, 3) // the second turn pays for itself
	})
}

func TestFieldsOfLayers(t *testing.T) {
	c := alone(t)
	h := New(c, "one", sameKey, Fields(0))(New(c, "log", sameKey)(New(c, "exact", sameKey)(New(c, "exact", sameKey, costing(3))(respond(http.StatusOK)))))
	if got := field(send(h, "/"), "RateLimit"); !strings.HasPrefix(got, `"log";r=0;`) || !strings.Contains(got, `, "exact";r=7`) || strings.Count(got, ",") != 1 {
		t.Errorf("RateLimit is %s", got)
	}
}

func TestAnInnerLayerThatKnowsTheProxiesAppliesBlocks(t *testing.T) {
	u := newSite(t, "")
	u.do("OVERRIDE|SET|p|198.51.100.7|BLOCK")
	c, key := newClient(t, client.Options{Direct: u.server}), PlainHeader("X-Api-Key")
	u.handler = New(c, "p", key)(New(c, "p", key.Or(Address("10.0.0.0/8")))(respond(http.StatusOK)))
	u.want("behind a proxy", "ny",
		from("10.0.0.1:80", "X-Api-Key", "a", "X-Forwarded-For", "198.51.100.7"), from("10.0.0.1:80", "X-Api-Key", "b", "X-Forwarded-For", "198.51.100.8"))
}

func TestOuterCodeSeesTheRouteAndTheForm(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /upload", func(_ http.ResponseWriter, r *http.Request) {
		r.FormValue("a")
		if text := fmt.Sprint(r.Context()); strings.Contains(text, "multipart") {
			t.Errorf("the context prints the header: %s", text)
		}
	})
	r := httptest.NewRequest("POST", "/upload", strings.NewReader("--b\r\nContent-Disposition: form-data; name=a\r\n\r\n1\r\n--b--\r\n"))
	r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	New(alone(t), "exact", sameKey)(mux).ServeHTTP(httptest.NewRecorder(), r)
	if r.Pattern != "POST /upload" || r.MultipartForm == nil || r.Form.Get("a") != "1" {
		t.Errorf("the pattern is %q, and the forms are %v and %v", r.Pattern, r.MultipartForm, r.Form)
	}
}
