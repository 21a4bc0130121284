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

// keyForms is the key of a request, and the one that earlier releases gave it.
type keyForms struct {
	key, legacy string
	shared      bool // former was also the key of other callers, as behind NAT64, so its usage is not this caller's
	custom      bool // key is from a function of the application
	ofPeer      bool // key is the peer's address, because the request has none
}

func identicalKeyForms(key string) keyForms { return keyForms{key: key, legacy: key} }

// keyFormsFunc is a Key that knows both spellings.
type keyFormsFunc func(*http.Request) keyForms

// asKey wraps a speller in the released type Key, which has no room for a second result.
func (s keyFormsFunc) asKey(in keyInputs) Key {
	return (&wrappedKey{keyFormsFunc: s, inputs: in}).legacyKey
}

type wrappedKey struct {
	keyFormsFunc
	inputs keyInputs
	warned atomic.Bool // not a sync.Once, behind which all requests would wait for a stalled log
}

// unwrapKey is the key of the context with which Key.unwrap asks for what is wrapped.
type unwrapKey struct{}

// legacyKey is what an application gets that calls the Key itself. It stores the result without looking for the former
// key, so a new spelling would drop usage and blocks.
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
		slog.WarnContext(r.Context(), "a key of httplimit is called by another function, so one caller may count under several keys, or several under one: pass it to New, And, Or or Combine itself")
	}
	return s.legacy
}

// unwrap returns what a Key of this package wraps. Those are method values of one method, and so have the same
// code pointer. An application's function is never called with a made-up request.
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

// maxKeyLen is the longest key that is sent as it is, in bytes.
const maxKeyLen = 256

// keysForRequest returns the keys under which the request counts, which are neither empty nor long.
func (s keyFormsFunc) keysForRequest(r *http.Request) keyForms {
	got := s(r)
	if got.key == "" || got.legacy == "" {
		fallback := addressKeyForms(addressBehindProxies(r, nil), r)
		fallback.ofPeer = true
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

// fillEmptyFrom fills in the empty keys of s.
func (s keyForms) fillEmptyFrom(other keyForms) keyForms {
	if s.key == "" {
		s.key, s.shared, s.custom, s.ofPeer = other.key, other.shared, other.custom, other.ofPeer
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
