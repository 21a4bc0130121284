package persist

import (
	"errors"
	"testing"
)

func TestDeprecatedNames(t *testing.T) {
	dir, want := sample(t)
	if state, log, err := Holds(dir); !state || log || err != nil {
		t.Errorf("Holds: %v, %v, %v", state, log, err)
	}
	ks, own := newKeyspace(t), errors.New("of the caller")
	must(t, ReadState(dir, func(latest int64) error { ks.Advance(latest); return nil }, ks.Load))
	if content(ks) != want {
		t.Error("ReadState gives another state")
	}
	if err := ReadState(dir, func(int64) error { return own }, nil); err != own {
		t.Errorf("ReadState: %v", err)
	}
	st, err := Open(dir, still())
	must(t, err)
	if st.Latest() != ks.Latest() {
		t.Errorf("Latest: %d, want %d", st.Latest(), ks.Latest())
	}
	must(t, st.Close())
	f, _ := begin(t, dir, still())
	if f.LastSave().IsZero() {
		t.Error("LastSave is not that of the file")
	}
	must(t, f.Close(t.Context()))
}
