package grants

import (
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

var someHead = Head{Mark: 300, Start: 1, End: 20, Units: 5, Count: 1}

func someAccount() *Account {
	a := new(Account)
	for _, e := range []Entry{{"old", 1, 3, false}, {"buy", 7, 30, false}, {"back", -2, 31, false}} {
		a.Change(&limit.Change{Data: someHead.AppendChange(nil, e.Until/3, &e)})
	}
	return a
}

func keptAccount() *Account {
	a, h := new(Account), someHead
	h.Spending = Spending{Kept: 9, KeptCount: 2, Since: 3, Last: EndedPeriod{Since: 0, End: 1, Spent: 4, Debt: 6}}
	a.Change(&limit.Change{Data: h.AppendChange(nil, 0, &Entry{"back", -2, 31, true})})
	a.Change(&limit.Change{Data: []byte("\x00\x02\x07")})
	return a
}

func savedAccount() *Account {
	a := &Account{Head: someHead}
	a.Saved = Saved{Until: 30, Restored: 2, Ended: Ended{At: 1, Units: 3, Count: 4, KeptSpent: 5, Overage: 8}}
	return a
}

func dueAccount() *Account {
	a := &Account{Head: someHead}
	a.Saved = Saved{Until: 30, Due: Due{Units: 4, End: 20}}
	return a
}

// What is stored must be read by later versions: change these bytes only with the format level.
func TestStoredForm(t *testing.T) {
	const head = "\xac\x02\x01\x14\x05\x01"
	for _, c := range []struct {
		account *Account
		level   int
		stored  string
	}{
		{someAccount(), 11, head + "\x02" + "\x03buy\x00\x07\x1e" + "\x04back\x01\x02\x1f"},
		{keptAccount(), 13, "\x00\x01" + "\x09\x00\x02\x07\x03" + "\x00\x01\x04\x06" + head + "\x01" + "\x04back\x03\x02\x1f"},
		{savedAccount(), 14, "\x00\x03" + "\x1e\x02" + "\x01\x03\x04\x05\x08" + head + "\x00"},
		{dueAccount(), 17, "\x00\x04" + "\x04\x14" + "\x00\x03" + "\x1e\x00" + "\x00\x00\x00\x00\x00" + head + "\x00"},
	} {
		got := c.account.Append(nil)
		if string(got) != c.stored || c.account.Level() != c.level || new(Account).LevelOf(got) != c.level {
			t.Errorf("%q, of level %d", got, c.account.Level())
		}
		for n := range len(c.stored) + 1 {
			if _, err := new(Account).Decode([]byte(c.stored[:n])); (err == nil) != (n == len(c.stored)) {
				t.Errorf("%d of %d bytes: %v", n, len(c.stored), err)
			}
		}
	}
}

// Whatever change is accepted leaves an account that can be stored and read again, and leaves its copies alone.
func FuzzAccount(f *testing.F) {
	f.Add(someAccount().Append(nil), someHead.AppendChange(nil, 30, &Entry{"new", 1, 40, true}))
	f.Add(keptAccount().Append(nil), AppendOverage(nil, 9))
	f.Add(someAccount().Append(nil), new(Head).AppendChange(nil, 0, nil))
	f.Add(savedAccount().Append(nil), savedAccount().AppendChange(nil, 0, nil))
	f.Add(dueAccount().Append(nil), dueAccount().AppendChange(nil, 0, nil))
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
