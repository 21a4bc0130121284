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

// layerContext is the stay of one request in one layer. It is the context of the request that the layer passes on, and holds
// that request too, so that it takes one allocation.
type layerContext struct {
	context.Context
	*requestState
	parent *layerContext // the enclosing one, perhaps of another request, or nil
	ended  atomic.Bool   // its context may outlive it, in a request that is served again

	admitted []*middleware // under mu: the layers that have joined its ledger from directly inside it

	passed    http.Request
	chargeBuf [1]limitCharge
	own       requestState // is used if it is the first of its request
}

// requestState is what the layers of one request have in common.
type requestState struct {
	// These identify the request, because a subrequest may inherit its context.
	header http.Header
	uri    string

	mu        sync.Mutex   // a handler may run layers on other goroutines
	latest    *limitCharge // of those that have been allowed; part.earlier leads to the others
	waitUntil time.Time    // of a preflight: when all layers stop waiting for their turn
}

type layerContextKey struct{}

// Value implements context.Context.
func (v *layerContext) Value(key any) any {
	if key == (layerContextKey{}) {
		return v
	}
	return v.Context.Value(key)
}

// String keeps the request's header out of a log that prints the context.
func (v *layerContext) String() string { return fmt.Sprintf("%v.WithValue(httplimit)", v.Context) }

// newLayerContext returns a visit with the ledger of the enclosing layer, or with a new one if r is another request.
func newLayerContext(r *http.Request, m *middleware) *layerContext {
	parent, _ := r.Context().Value(layerContextKey{}).(*layerContext)
	for parent != nil && parent.ended.Load() {
		parent = parent.parent
	}
	v := &layerContext{Context: r.Context(), parent: parent, own: requestState{header: r.Header, uri: r.RequestURI}}
	v.requestState = &v.own
	if parent != nil && parent.isForRequest(r) && parent.markFirstEntry(m) {
		v.requestState = parent.requestState
	}
	return v
}

func (l *requestState) isForRequest(r *http.Request) bool {
	return l.uri == r.RequestURI && reflect.ValueOf(l.header).UnsafePointer() == reflect.ValueOf(r.Header).UnsafePointer()
}

// markFirstEntry reports whether a layer is entered from this visit for the first time. A second time it gets a subrequest,
// which may be a shallow copy. Layers are compared by their policies, because a handler may make one for each use.
func (v *layerContext) markFirstEntry(m *middleware) bool {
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
func (v *layerContext) isWithin(outer *layerContext) bool {
	for ; v != nil; v = v.parent {
		if v == outer {
			return true
		}
	}
	return false
}

// serveWithRequestCopy calls serve with a copy of r that has the visit, and the given Pattern. Afterwards r gets what was stored in the
// copy, such as the route, path values, forms or another context, as if the handler had been given r itself.
func (v *layerContext) serveWithRequestCopy(r *http.Request, pattern string, serve func(*http.Request)) {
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
