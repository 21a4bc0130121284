package httplimit

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"net/http"
	"reflect"
	"sync/atomic"
)

// keyForms holds a request's canonical key, and the legacy key that earlier releases used for the same request.
type keyForms struct {
	key, legacy   string
	shared        bool // the legacy key was shared with other callers, as behind NAT64
	custom        bool // key came from a plain Key function, such as the application's own
	isPeerAddress bool // key fell back to the peer's address, because the request has no key
}

func identicalKeyForms(key string) keyForms { return keyForms{key: key, legacy: key} }

// keyFormsFunc is like Key, but returns both the canonical and the legacy key.
type keyFormsFunc func(*http.Request) keyForms

// asKey wraps s in the public type Key, which can return only one string. Key.unwrap recovers s.
func (s keyFormsFunc) asKey(in keyInputs) Key {
	return (&wrappedKey{keyFormsFunc: s, inputs: in}).legacyKey
}

type wrappedKey struct {
	keyFormsFunc
	inputs keyInputs
	warned atomic.Bool // not a sync.Once, which would block other requests if writing the log stalls
}

// unwrapKey is the context key through which Key.unwrap retrieves the *wrappedKey behind a Key.
type unwrapKey struct{}

// legacyKey returns the legacy form of r's key. It runs when an application's own key function calls a Key made by
// asKey. The middleware uses that function's result without looking for a legacy key, so returning the canonical
// form here would lose existing usage and blocks.
func (w *wrappedKey) legacyKey(r *http.Request) string {
	if found, ok := r.Context().Value(unwrapKey{}).(**wrappedKey); ok {
		*found = w
		return ""
	}
	s := w.keyFormsFunc(r)
	if s.key == s.legacy {
		return s.legacy
	}
	warned := w.warned.Swap(true)
	if !warned {
		slog.WarnContext(r.Context(), "an httplimit.Key is called by another function, so keys are not canonicalized and callers may be miscounted: pass the Key directly to New, And, Or or Combine")
	}
	return s.legacy
}

// unwrap returns the wrappedKey behind a Key made by asKey, which it retrieves by calling k with a dummy request.
// It recognizes such a Key by the code pointer of legacyKey. Any other function gets a new wrappedKey, and is never
// called with the dummy request.
func (k Key) unwrap() (w *wrappedKey) {
	if reflect.ValueOf(k).Pointer() != reflect.ValueOf(new(wrappedKey).legacyKey).Pointer() {
		return &wrappedKey{keyFormsFunc: func(r *http.Request) keyForms {
			key := k(r)
			return keyForms{key: key, legacy: key, custom: true}
		}}
	}
	k(new(http.Request).WithContext(context.WithValue(context.Background(), unwrapKey{}, &w)))
	return w
}

// maxKeyLen is the length in bytes above which a key is replaced by its hash.
const maxKeyLen = 256

// keysForRequest returns the request's canonical and legacy keys. An empty key is replaced by the peer's address,
// and a long key by its hash.
func (s keyFormsFunc) keysForRequest(r *http.Request) keyForms {
	got := s(r)
	if got.key == "" || got.legacy == "" {
		fallback := addressKeyForms(addressBehindProxies(r, nil), r)
		fallback.isPeerAddress = true
		got = got.fillEmptyFrom(fallback)
	}
	if got.key == got.legacy {
		got.key = hashIfTooLong(got.key)
		got.legacy = got.key
		return got
	}
	got.key, got.legacy = hashIfTooLong(got.key), hashIfTooLong(got.legacy)
	return got
}

// fillEmptyFrom returns s with its empty keys replaced by the keys of other.
func (s keyForms) fillEmptyFrom(other keyForms) keyForms {
	if s.key == "" {
		s.key, s.shared, s.custom, s.isPeerAddress = other.key, other.shared, other.custom, other.isPeerAddress
	}
	if s.legacy == "" {
		s.legacy = other.legacy
	}
	return s
}

func hashIfTooLong(key string) string {
	if len(key) <= maxKeyLen {
		return key
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}
