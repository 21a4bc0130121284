package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

func TestAHeadIsReadAsItWasWrittenOrRefused(t *testing.T) {
	h := fileHeader{name: fileName{1, 2, 3}, conf: disktest.Nodes}
	b := h.append(nil)
	if got, err := parseHeader(b); err != nil || fmt.Sprint(*got) != fmt.Sprint(h) {
		t.Errorf("%+v, %v", got, err)
	}
	for i := range b {
		for _, wrong := range []byte{b[i] ^ 1, b[i] ^ 0x80} {
			c := bytes.Clone(b)
			c[i] = wrong
			if _, err := parseHeader(c); !errors.Is(err, fileerr.ErrDamaged) {
				t.Errorf("byte %d is wrong: %v", i, err)
			}
		}
		if _, err := parseHeader(b[:i]); !errors.Is(err, fileerr.ErrDamaged) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
	}
	codec.Order.PutUint32(b[12:], formatVersion+1)
	codec.Order.PutUint32(b[8:], codec.Checksum(b[12:]))
	_, err := parseHeader(b)
	if err = snapshotKind.Reject("x", err); !errors.Is(err, fileerr.ErrFormat) || errors.Is(err, fileerr.ErrDamaged) || !strings.Contains(err.Error(), "use the version") {
		t.Error(err)
	}
	long := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(strings.Repeat("x", 256))}}}
	if _, err := newStore(t, t.TempDir(), Options{}).Create(1, 1, 1, long, 1, nil); err == nil {
		t.Error("an ID that does not fit is cut short")
	}
}

func FuzzSnapshotHead(f *testing.F) {
	h := fileHeader{name: fileName{1, 2, 3}, conf: disktest.Nodes}
	f.Add(h.append(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= 16 {
			copy(b, headerMagic[:])
			codec.Order.PutUint32(b[8:], codec.Checksum(b[12:])) // so that all comes to be parsed
		}
		if h, err := parseHeader(b); err == nil && !bytes.Equal(h.append(nil), b) {
			t.Fatalf("%x is read as %+v", b, h)
		}
	})
}
