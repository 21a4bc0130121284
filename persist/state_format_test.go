package persist

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/persist/internal/codec"
)

func TestAChunkInAnotherPlaceIsNoticed(t *testing.T) {
	p := chunkPosition{baseChunk, 3, 7}
	b := append(make([]byte, chunkHeader), "payload"...)
	writeChunkHeader(b, p, 5, 1)
	if got, err := verifyChunk(b, p); err != nil || string(got) != "payload" {
		t.Fatalf("%q, %v", got, err)
	}
	for _, other := range []chunkPosition{{deltaChunk, 3, 7}, {baseChunk, 4, 7}, {baseChunk, 3, 8}} {
		if _, err := verifyChunk(b, other); !errors.Is(err, ErrDamaged) {
			t.Errorf("%+v found at %+v: %v", p, other, err)
		}
	}
}

func FuzzChunk(f *testing.F) {
	place := chunkPosition{deltaChunk, 3, 7}
	dir, _ := sample(f)
	r, err := openReader(filepath.Join(dir, FileName), false)
	if err != nil {
		f.Fatal(err)
	}
	defer r.Close()
	_ = r.forEachChunk(func(payload []byte) error {
		b := append(make([]byte, chunkHeader), payload...)
		writeChunkHeader(b, place, 5, 1)
		f.Add(b, false)
		return nil
	})
	f.Add([]byte{}, false)
	f.Add(make([]byte, chunkHeader), true)
	f.Fuzz(func(t *testing.T, b []byte, seal bool) {
		if seal && len(b) >= chunkHeader {
			writeChunkHeader(b, place, 5, 1) // to come past the checksum
		}
		payload, err := verifyChunk(b, place)
		if err != nil {
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrFormat) {
				t.Fatal(err)
			}
			return
		}
		n := 0
		visited := engine.VisitChunk(payload, func(*engine.Change) error { n++; return nil })
		loaded := newKeyspace(t).Load(payload)
		if (visited == nil) != (loaded == nil) {
			t.Fatalf("visited: %v, loaded: %v", visited, loaded)
		}
	})
}

func FuzzHeader(f *testing.F) {
	h := &header{format: FormatVersion, tx: 3, sequence: 9, latest: t0, created: 1, saved: 2, base: chunkGroup{1, 2, 3, 4},
		deltas: []chunkGroup{{5, 6, 7, 8}, {9, 10, 11, 12}}, createdBy: "1.0.0", writtenBy: "1.1.0"}
	whole := h.append(nil)
	f.Add(whole[12:])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, body []byte) {
		b := append(bytes.Clone(whole[:12]), body...)
		codec.Order.PutUint32(b[8:], codec.Checksum(b[12:]))
		h, err := parseHeader(b)
		if err != nil {
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrFormat) {
				t.Fatal(err)
			}
			return
		}
		if got := h.append(nil); !bytes.Equal(got, b) {
			t.Fatalf("read and written again:\n%x\n%x", got, b)
		}
	})
}
