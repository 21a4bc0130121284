package httplimit

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

// visit is the stay of one request in one layer. It is the context of the request that the layer passes on, and holds
// that request too, so that it takes one allocation.
type visit struct {
	context.Context
	*ledger
	parent *visit      // the enclosing one, perhaps of another request, or nil
	ended  atomic.Bool // its context may outlive it, in a request that is served again

	admitted []*middleware // under mu: the layers that have joined its ledger from directly inside it

	passed http.Request
	room   [1]part
	own    ledger // is used if it is the first of its request
}

// ledger is what the layers of one request have in common.
type ledger struct {
	// These identify the request, because a subrequest may inherit its context.
	header http.Header
	uri    string

	mu        sync.Mutex // a handler may run layers on other goroutines
	latest    *part      // of those that have been allowed; part.earlier leads to the others
	waitUntil time.Time  // of a preflight: when all layers stop waiting for their turn
}

type visitKey struct{}

// Value implements context.Context.
func (v *visit) Value(key any) any {
	if key == (visitKey{}) {
		return v
	}
	return v.Context.Value(key)
}

// String keeps the request's header out of a log that prints the context.
func (v *visit) String() string { return fmt.Sprintf("%v.WithValue(httplimit)", v.Context) }

// beginVisit returns a visit with the ledger of the enclosing layer, or with a new one if r is another request.
func beginVisit(r *http.Request, m *middleware) *visit {
	parent, _ := r.Context().Value(visitKey{}).(*visit)
	for parent != nil && parent.ended.Load() {
		parent = parent.parent
	}
	v := &visit{Context: r.Context(), parent: parent, own: ledger{header: r.Header, uri: r.RequestURI}}
	v.ledger = &v.own
	if parent != nil && parent.isFor(r) && parent.admitOnce(m) {
		v.ledger = parent.ledger
	}
	return v
}

func (l *ledger) isFor(r *http.Request) bool {
	return l.uri == r.RequestURI && reflect.ValueOf(l.header).UnsafePointer() == reflect.ValueOf(r.Header).UnsafePointer()
}

// admitOnce reports whether a layer is entered from this visit for the first time. A second time it gets a subrequest,
// which may be a shallow copy. Layers are compared by their policies, because a handler may make one for each use.
func (v *visit) admitOnce(m *middleware) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, other := range v.admitted {
		if other.client == m.client && slices.EqualFunc(other.limits, m.limits, func(a, b limit) bool { return a.base == b.base }) {
			return false
		}
	}
	v.admitted = append(v.admitted, m)
	return true
}

// isWithin reports whether v is outer, or is enclosed by it.
func (v *visit) isWithin(outer *visit) bool {
	for ; v != nil; v = v.parent {
		if v == outer {
			return true
		}
	}
	return false
}

// passOn calls serve with a copy of r that has the visit, and the given Pattern. Afterwards r gets what was stored in the
// copy, such as the route, path values, forms or another context, as if the handler had been given r itself.
func (v *visit) passOn(r *http.Request, pattern string, serve func(*http.Request)) {
	v.passed = *r.WithContext(v)
	v.passed.Pattern = pattern
	before := v.passed
	defer func() {
		v.ended.Store(true)
		if isShallowEqual(&before, &v.passed) { // r is not written, because goroutines may share it
			return
		}
		after := v.passed
		if after.Context() == v {
			after = *after.WithContext(r.Context())
		}
		if after.Pattern == pattern {
			after.Pattern = r.Pattern
		}
		*r = after
	}()
	serve(&v.passed)
}

// isShallowEqual compares the memory of two requests, because the type is not comparable and path values are unexported.
func isShallowEqual(a, b *http.Request) bool {
	type memory = [unsafe.Sizeof(http.Request{})]byte
	return *(*memory)(unsafe.Pointer(a)) == *(*memory)(unsafe.Pointer(b))
}
