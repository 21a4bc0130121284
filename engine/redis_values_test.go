//go:build !race

package engine

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/data"
)

// TestValuesOfRedisEverywhere does the same to a keyspace, and through an overlay to another,
// and compares what they hold: also after a dump was loaded.
func TestValuesOfRedisEverywhere(t *testing.T) {
	const now = int64(1e18)
	one, two, three := newKeyspace(t, Options{Track: true}), newKeyspace(t, Options{}), newKeyspace(t, Options{})
	o := two.NewOverlay()
	o.Level = FormatLevel
	steps := []func(tx *Tx) error{
		func(tx *Tx) error { return tx.Set([]byte("s"), []byte("text"), Forever) },
		func(tx *Tx) error { return tx.Set([]byte("n"), []byte("41"), now+5e9) },
		func(tx *Tx) error { _, err := tx.Add([]byte("n"), 1); return err },
		func(tx *Tx) error { _, err := tx.Add([]byte("new"), -7); return err },
		func(tx *Tx) error { return tx.Set([]byte("new"), []byte("007"), now+9e9) },
		func(tx *Tx) error { return tx.Expire([]byte("s"), now+7e9) },
		func(tx *Tx) error { return tx.Rename([]byte("new"), []byte("old")) },
	}
	for i := range 300 {
		steps = append(steps, func(tx *Tx) error {
			v, _, err := tx.Open([]byte("z"), data.SortedSet)
			if err != nil {
				return err
			}
			v.Put(&data.Row{Score: float64(i * 7 % 50), Text: fmt.Append(nil, "member", i%200)})
			if i%9 == 8 {
				v.Remove(i%5, 3)
			}
			return tx.Save([]byte("z"))
		})
	}
	for i, step := range steps {
		tx := one.Begin(now)
		if err := step(tx); err != nil {
			t.Fatal(i, err)
		}
		tx.End()
		if err := step(o.Begin(now)); err != nil {
			t.Fatal(i, err)
		}
		if err := two.Apply(now, o.Append(nil)); err != nil {
			t.Fatal(i, err)
		}
	}
	d := one.Dump()
	for more := true; more; {
		var chunk []byte
		chunk, more = d.Append(nil, 1000)
		if err := three.Load(chunk); err != nil {
			t.Fatal(err)
		}
	}
	show := func(ks *Keyspace) string {
		tx := ks.Begin(now)
		defer tx.End()
		out := ""
		for _, key := range []string{"s", "n", "new", "old", "z"} {
			typ := tx.Type([]byte(key))
			out += fmt.Sprint(key, " ", typ)
			if typ != 0 {
				at, _ := tx.Expiry([]byte(key))
				v, _, err := tx.Open([]byte(key), typ)
				if err != nil {
					t.Fatal(err)
				}
				out += fmt.Sprintf(" %d %q", at, v.Append(nil))
			}
			out += "\n"
		}
		return out
	}
	want := show(one)
	for _, ks := range []*Keyspace{two, three} {
		if got := show(ks); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
	if !strings.Contains(want, `n string 1000000005000000000 "42"`) || !strings.Contains(want, "new none") {
		t.Error(want)
	}
}

func TestAddStaysWithinWholeNumbers(t *testing.T) {
	ks := newKeyspace(t, Options{})
	tx := ks.Begin(1e18)
	defer tx.End()
	for _, c := range []struct {
		by, want int64
		err      error
	}{{math.MaxInt64, math.MaxInt64, nil}, {1, 0, ErrOverflow}, {-1, math.MaxInt64 - 1, nil}, {math.MinInt64, -2, nil}, {math.MinInt64 + 2, math.MinInt64, nil}, {-1, 0, ErrOverflow}} {
		if got, err := tx.Add([]byte("k"), c.by); got != c.want || err != c.err {
			t.Errorf("Add(%d) = %d, %v, want %d, %v", c.by, got, err, c.want, c.err)
		}
	}
}

// TestALargeValueIsOneEffect writes a value again and again in one batch, and then one that is
// too large for it.
func TestALargeValueIsOneEffect(t *testing.T) {
	const now = int64(1e18)
	ks := newKeyspace(t, Options{})
	o := ks.NewOverlay()
	o.MaxSize = 300_000
	tx := o.Begin(now)
	text := bytes.Repeat([]byte("x"), 100_000)
	for range 100 {
		if err := tx.Set([]byte("k"), text, Forever); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(o.Append(nil)); n > len(text)+100 || n > o.Size() {
		t.Errorf("%d bytes of effects, Size says %d", n, o.Size())
	}
	if err := tx.Set([]byte("l"), bytes.Repeat(text, 3), Forever); err != ErrTooLarge {
		t.Errorf("a larger one: %v", err)
	}
	if err := ks.Apply(now, o.Append(nil)); err != nil || ks.Begin(now).Exists([]byte("l")) {
		t.Error("the larger one is there", err)
	}
}
