package engine

import (
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

func TestDeprecatedSettle(t *testing.T) {
	ks := newKeyspace(t, Options{})
	o := ks.NewOverlay()
	if _, err := o.Begin(t0).Window(limit.KindFixed, []byte("k"), limit.WindowLimit{Limit: 1, Period: 1e9}, 1, limit.Consume); err != nil {
		t.Fatal(err)
	}
	o.Settle()
	if n := ks.Stats(t0).Allowed; n != 1 {
		t.Errorf("%d decisions are counted, want 1", n)
	}
}
