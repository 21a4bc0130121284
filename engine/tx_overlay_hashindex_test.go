package engine

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// TestKeySetAgainstAMap runs random calls beside a map. Hashes are few, so that keys meet.
func TestKeySetAgainstAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, numbers, order := newKeySet(), map[string]int{}, []string{}
		name := func(db uint8, key []byte) string { return fmt.Sprint(db, " ", string(key)) }
		for range rapid.IntRange(1, 500).Draw(t, "calls") {
			db, key := uint8(rapid.IntRange(0, 1).Draw(t, "db")), fmt.Append(nil, rapid.IntRange(0, 200).Draw(t, "key"))
			hash := uint64(len(key)) << 20
			n := s.find(hash, db, key)
			if want, ok := numbers[name(db, key)]; ok != (n >= 0) || (ok && n != want) {
				t.Fatalf("%s has number %d, want %d, %v", name(db, key), n, want, ok)
			}
			switch k := rapid.IntRange(0, 60).Draw(t, "call"); {
			case k == 0:
				s.reset()
				clear(numbers)
				order = nil
			case k == 1:
				left := rapid.IntRange(0, len(order)).Draw(t, "left")
				s.truncate(left)
				for _, gone := range order[left:] {
					delete(numbers, gone)
				}
				order = order[:left]
			case n < 0:
				s.add(hash, db, key)
				numbers[name(db, key)] = len(order)
				order = append(order, name(db, key))
			}
			for i, want := range order {
				if got := name(s.db(i), s.key(i)); got != want {
					t.Fatalf("number %d is %s, want %s", i, got, want)
				}
			}
		}
	})
}
