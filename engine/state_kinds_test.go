package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/limit"
)

// text is all that a new kind takes: a string that never expires. A change adds to it.
type text struct{ b []byte }

const kindText limit.Kind = 100

func init() { limit.Register(kindText, "text", func() limit.Object { return new(text) }) }

func (s *text) Append(dst []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s.b))), s.b...)
}

func (s *text) Decode(b []byte) (rest []byte, err error) {
	n, w := binary.Uvarint(b)
	if w <= 0 || n > uint64(len(b)-w) {
		return nil, fmt.Errorf("%w: a text that is cut short", limit.ErrDamaged)
	}
	s.b = bytes.Clone(b[w : w+int(n)])
	return b[w+int(n):], nil
}

func (s *text) Valid(limit.Params) error           { return nil }
func (s *text) Until(limit.Params) int64           { return math.MaxInt64 }
func (s *text) Bytes() int                         { return 24 + cap(s.b) }
func (s *text) GrowBy(c *limit.Change) int         { return 2*(len(s.b)+len(c.Data)) + 64 }
func (s *text) Change(c *limit.Change) (ended int) { s.b = append(s.b, c.Data...); return 0 }
func (s *text) CanChange(*limit.Change) error      { return nil }
func (s *text) CopyTo(dst limit.Object)            { dst.(*text).b = append(dst.(*text).b[:0], s.b...) }

// addText is a command on such a string.
func (tx *Tx) addText(key, more string) error {
	tx.b.find(tx, []byte(key), true)
	if tx.v.Kind != kindText && tx.v.Kind != limit.None {
		return ErrWrongType
	}
	tx.change.Data = []byte(more)
	return tx.changeObject([]byte(key), kindText, limit.Params{})
}

// texts are all strings that a keyspace holds.
func texts(ks *Keyspace) map[string]string {
	all := map[string]string{}
	tx := ks.Begin(0)
	defer tx.End()
	for cursor := uint64(0); ; {
		cursor = tx.Scan(cursor, 100, func(key []byte, _ string) { all[string(key)] = "" })
		if cursor == 0 {
			break
		}
	}
	for key := range all {
		tx.b.find(tx, []byte(key), false)
		all[key] = string(tx.v.Object.(*text).b)
	}
	return all
}

// TestANewKindNeedsOnlyItsMethods fails when something knows only the kinds there are: a
// string is written directly and through an overlay, undone, replicated, deleted, flushed to
// a file in cuts, and copied in a snapshot.
func TestANewKindNeedsOnlyItsMethods(t *testing.T) {
	const now = int64(1e18)
	rng := rand.New(rand.NewPCG(1, 2))
	direct, leader := newKeyspace(t, Options{Track: true}), newKeyspace(t, Options{Track: true})
	replica, file := newKeyspace(t, Options{}), newKeyspace(t, Options{})
	o := leader.NewOverlay()
	want := map[string]string{}
	for batch := range 300 {
		plain, held := direct.Begin(now), o.Begin(now)
		next := maps.Clone(want)
		undone := rng.IntN(4) == 0
		for range rng.IntN(6) {
			key, more := fmt.Sprint("key", rng.IntN(20)), strings.Repeat("x", 1+rng.IntN(100))
			txs := []*Tx{held, plain}
			if undone {
				txs = txs[:1]
			}
			remove := rng.IntN(5) == 0
			for _, tx := range txs {
				if remove {
					tx.Delete([]byte(key))
				} else if err := tx.addText(key, more); err != nil {
					t.Fatal(err)
				}
				if got := tx.Kind([]byte(key)); got.String() != map[bool]string{true: "none", false: "text"}[remove] {
					t.Fatalf("%s is of kind %s", key, got)
				}
			}
			next[key] += more
			if remove {
				delete(next, key)
			}
		}
		plain.End()
		if size, effects := o.Size(), o.Append(nil); len(effects) > size {
			t.Fatalf("%d bytes of effects, Size said %d", len(effects), size)
		} else if !undone {
			want = next
			for _, ks := range []*Keyspace{leader, replica} {
				if err := ks.Apply(now, effects); err != nil {
					t.Fatal(err)
				}
			}
		}
		if batch%10 > 0 {
			continue
		}
		cut := leader.Cut()
		chunk, _ := cut.Append(nil, math.MaxInt)
		if err := file.Load(chunk); err != nil || (cut.Level() != kindText.Level() && cut.Keys() > 0) {
			t.Fatalf("%v, a cut of level %d", err, cut.Level())
		}
		snapshot, _ := freeze(t, leader).Append(nil, math.MaxInt)
		copied := newKeyspace(t, Options{})
		if err := copied.Load(snapshot); err != nil {
			t.Fatal(err)
		}
		for name, ks := range map[string]*Keyspace{"direct": direct, "leader": leader, "replica": replica, "file": file, "copy": copied} {
			if got := texts(ks); !maps.Equal(got, want) {
				t.Fatalf("batch %d, %s: %q, want %q", batch, name, got, want)
			}
		}
	}
	for key := range want {
		tx := direct.Begin(now)
		_, err := tx.Throttle([]byte(key), limit.BucketLimit{Capacity: 1, Rate: rate(t, "1/d")}, 1, limit.Consume)
		tx.End()
		if err != ErrWrongType {
			t.Errorf("a decision on a text: %v", err)
		}
	}
	o.Level = kindText.Level() - 1
	if err := o.Begin(now).addText("new", "x"); err != ErrLevel || o.Writes() > 0 {
		t.Errorf("below the level of the kind: %v, %d writes", err, o.Writes())
	}
}

// TestTheKindOfALaterVersionIsRefused fails when a program takes a value whose kind it
// does not know for damage, or for something else: wherever values are read.
func TestTheKindOfALaterVersionIsRefused(t *testing.T) {
	later := "\x10\x7f\x01\x02\x03"
	ks := newKeyspace(t, Options{})
	for what, err := range map[string]error{
		"Load":  ks.Load(append(codec.AppendHead(nil, OpPut, 0, []byte("key")), later...)),
		"Apply": ks.Apply(1e18, append(raw(byte(codec.EffectValue), "key"), later...)),
	} {
		if !errors.Is(err, ErrVersion) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "a value of kind 127") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestAnyValueCanBeAnEffect fails when the effect that kinds to come are written as does
// not make the key what the value says.
func TestAnyValueCanBeAnEffect(t *testing.T) {
	const now = int64(1e18)
	ks, want := newKeyspace(t, Options{}), newKeyspace(t, Options{})
	for _, p := range ofEachKind(5) {
		tx := want.Begin(now)
		if _, err := tx.Limit(p, []byte(p.Kind.String()), 2, limit.Consume, []byte("id")); err != nil {
			t.Fatal(err)
		}
		tx.b.find(tx, []byte(p.Kind.String()), false)
		effects := limit.AppendValue(raw(byte(codec.EffectValue), p.Kind.String()), &tx.v)
		tx.End()
		if err := ks.Apply(now, effects); err != nil {
			t.Errorf("%s: %v", p.Kind, err)
		}
	}
	if freeze(t, ks).Hash() != freeze(t, want).Hash() {
		t.Error("the state is another one")
	}
}
