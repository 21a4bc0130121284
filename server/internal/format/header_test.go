package format

import (
	"net/http"
	"reflect"
	"testing"
)

func TestHeaderSetsFieldsLikeNetHTTP(t *testing.T) {
	var h Header
	got, want := http.Header{"Ratelimit": {"a", "b"}}, http.Header{}
	for _, f := range [][2]string{{"RateLimit-Policy", "p"}, {"RateLimit", "r"}, {"X-RateLimit-Limit", "1"}, {"Empty", ""}, {"X-RateLimit-Limit", "22"}} {
		h.Add(f[0], []byte(f[1]))
		want.Set(f[0], f[1])
	}
	for _, name := range []string{"Cache-Control", "Content-Type", "Retry-After", "X-Error-Status", "X-Error-Body"} {
		h.Add(name, []byte(name))
		want.Set(name, name)
	}
	h.CopyTo(got)
	got.Add("RateLimit-Policy", "q") // must not overwrite the next field
	want.Add("RateLimit-Policy", "q")
	next := http.Header{}
	h.Reset()
	h.Add("Other", []byte("overwrites the buffer"))
	h.CopyTo(next)
	if !reflect.DeepEqual(got, want) || len(next) != 1 {
		t.Errorf("got %v and then %v, want %v", got, next, want)
	}
}
