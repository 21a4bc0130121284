package grants

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

var someHead = Head{Mark: 300, Start: 1, End: 20, Units: 5, Count: 1}

func someAccount() *Account {
	a := new(Account)
	for _, e := range []Entry{{"old", 1, 3}, {"buy", 7, 30}, {"back", -2, 31}} {
		a.Change(&limit.Change{Data: someHead.AppendChange(nil, e.Until/3, &e)})
	}
	return a
}

// What is stored must be read by later versions: change these bytes only with the format level.
func TestStoredForm(t *testing.T) {
	const stored = "\xac\x02\x01\x14\x05\x01\x02" + "\x03buy\x00\x07\x1e" + "\x04back\x01\x02\x1f"
	if got := someAccount().Append(nil); string(got) != stored {
		t.Errorf("%q", got)
	}
	for n := range len(stored) + 1 {
		if _, err := new(Account).Decode([]byte(stored[:n])); (err == nil) != (n == len(stored)) {
			t.Errorf("%d of %d bytes: %v", n, len(stored), err)
		}
	}
}

// Whatever change is accepted leaves an account that can be stored and read again, and leaves its copies alone.
func FuzzAccount(f *testing.F) {
	f.Add(someAccount().Append(nil), someHead.AppendChange(nil, 30, &Entry{"new", 1, 40}))
	f.Add(someAccount().Append(nil), new(Head).AppendChange(nil, 0, nil))
	f.Fuzz(func(t *testing.T, stored, change []byte) {
		var a, before, again Account
		c := &limit.Change{Data: change}
		if _, err := a.Decode(stored); err != nil || a.CanChange(c) != nil {
			return
		}
		a.CopyTo(&before)
		entries := slices.Clone(a.entries)
		a.Change(c)
		rest, err := again.Decode(a.Append(nil))
		if err != nil || len(rest) > 0 || again.Head != a.Head || !slices.Equal(again.entries, a.entries) {
			t.Fatalf("%+v is read as %+v, %v", a, again, err)
		}
		if !slices.Equal(before.entries, entries) || a.Bytes() > before.Bytes()+before.GrowBy(c) {
			t.Fatalf("the copy %+v has changed, or %+v has grown too much", before, a)
		}
	})
}
