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

// spelling is the key of a request, and the one that earlier releases gave it.
type spelling struct {
	key, former string
	shared      bool // former was also the key of other callers, as behind NAT64, so its usage is not this caller's
	custom      bool // key is from a function of the application
	ofPeer      bool // key is the peer's address, because the request has none
}

func unchanged(key string) spelling { return spelling{key: key, former: key} }

// speller is a Key that knows both spellings.
type speller func(*http.Request) spelling

// asKey wraps a speller in the released type Key, which has no room for a second result.
func (s speller) asKey(in inputs) Key { return (&wrapped{speller: s, inputs: in}).former }

type wrapped struct {
	speller
	inputs inputs
	warned atomic.Bool // not a sync.Once, behind which all requests would wait for a stalled log
}

// unwrapKey is the key of the context with which Key.unwrap asks for what is wrapped.
type unwrapKey struct{}

// former is what an application gets that calls the Key itself. It stores the result without looking for the former
// key, so a new spelling would drop usage and blocks.
func (w *wrapped) former(r *http.Request) string {
	if found, ok := r.Context().Value(unwrapKey{}).(**wrapped); ok {
		*found = w
		return ""
	}
	s := w.speller(r)
	if s.key == s.former {
		return s.former
	}
	warned := w.warned.Swap(true)
	if !warned {
		slog.WarnContext(r.Context(), "a key of httplimit is called by another function, so one caller may count under several keys, or several under one: pass it to New, And, Or or Combine itself")
	}
	return s.former
}

// unwrap returns what a Key of this package wraps. Those are method values of one method, and so have the same
// code pointer. An application's function is never called with a made-up request.
func (k Key) unwrap() (w *wrapped) {
	if reflect.ValueOf(k).Pointer() != reflect.ValueOf(new(wrapped).former).Pointer() {
		return &wrapped{speller: func(r *http.Request) spelling {
			key := k(r)
			return spelling{key: key, former: key, custom: true}
		}}
	}
	k(new(http.Request).WithContext(context.WithValue(context.Background(), unwrapKey{}, &w)))
	return w
}

// longest is the longest key that is sent as it is, in bytes.
const longest = 256

// of returns the keys under which the request counts, which are neither empty nor long.
func (s speller) of(r *http.Request) spelling {
	got := s(r)
	if got.key == "" || got.former == "" {
		fallback := addressSpelling(behindProxies(r, nil), r)
		fallback.ofPeer = true
		got = got.or(fallback)
	}
	if got.key == got.former {
		got.key = shorten(got.key)
		got.former = got.key
		return got
	}
	got.key, got.former = shorten(got.key), shorten(got.former)
	return got
}

// or fills in the empty keys of s.
func (s spelling) or(other spelling) spelling {
	if s.key == "" {
		s.key, s.shared, s.custom, s.ofPeer = other.key, other.shared, other.custom, other.ofPeer
	}
	if s.former == "" {
		s.former = other.former
	}
	return s
}

func shorten(key string) string {
	if len(key) <= longest {
		return key
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}
