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
}

func unchanged(key string) spelling { return spelling{key: key, former: key} }

// speller is a Key that knows both spellings.
type speller func(*http.Request) spelling

// asKey wraps a speller in the released type Key, which has no room for a second result.
func (s speller) asKey() Key { return (&wrapped{speller: s}).former }

type wrapped struct {
	speller
	warned atomic.Bool // not a sync.Once, behind which all requests would wait for a stalled log
}

// unwrap is the key of the context with which Key.speller asks for the speller.
type unwrap struct{}

// former is what an application gets that calls the Key itself. It stores the result without looking for the former
// key, so a new spelling would drop usage and blocks.
func (w *wrapped) former(r *http.Request) string {
	if found, ok := r.Context().Value(unwrap{}).(*speller); ok {
		*found = w.speller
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

// speller returns the speller of a Key of this package. Those are method values of one method, and so have the same
// code pointer. An application's function is never called with a made-up request.
func (k Key) speller() (s speller) {
	if reflect.ValueOf(k).Pointer() != reflect.ValueOf(new(wrapped).former).Pointer() {
		return func(r *http.Request) spelling { return unchanged(k(r)) }
	}
	k(new(http.Request).WithContext(context.WithValue(context.Background(), unwrap{}, &s)))
	return s
}

// longest is the longest key that is sent as it is, in bytes.
const longest = 256

// of returns the keys under which the request counts, which are neither empty nor long.
func (s speller) of(r *http.Request) spelling {
	got := s(r)
	if got.key == "" || got.former == "" {
		got = got.or(addressSpelling(address(r, nil)))
	}
	if got.key == got.former {
		return unchanged(shorten(got.key))
	}
	return spelling{shorten(got.key), shorten(got.former), got.shared}
}

// or fills in the empty keys of s.
func (s spelling) or(other spelling) spelling {
	if s.key == "" {
		s.key, s.shared = other.key, other.shared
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
