package persist

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func TestAHeadIsReadAsItWasWrittenOrRefused(t *testing.T) {
	h := snapshotHead{name: snapshotName{1, 2, 3}, conf: someNodes}
	b := h.append(nil)
	if got, err := parseSnapshotHead(b); err != nil || fmt.Sprint(*got) != fmt.Sprint(h) {
		t.Errorf("%+v, %v", got, err)
	}
	for i := range b {
		for _, wrong := range []byte{b[i] ^ 1, b[i] ^ 0x80} {
			c := bytes.Clone(b)
			c[i] = wrong
			if _, err := parseSnapshotHead(c); !errors.Is(err, ErrDamaged) {
				t.Errorf("byte %d is wrong: %v", i, err)
			}
		}
		if _, err := parseSnapshotHead(b[:i]); !errors.Is(err, ErrDamaged) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
	}
	order.PutUint32(b[12:], snapshotFormat+1)
	order.PutUint32(b[8:], checksum(b[12:]))
	_, err := parseSnapshotHead(b)
	if err = snapshotKind.refuse("x", err); !errors.Is(err, ErrFormat) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "use the version") {
		t.Error(err)
	}
	long := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(strings.Repeat("x", 256))}}}
	if _, err := newSnapshots(t, t.TempDir(), SnapshotOptions{}).Create(1, 1, 1, long, 1, nil); err == nil {
		t.Error("an ID that does not fit is cut short")
	}
}

func FuzzSnapshotHead(f *testing.F) {
	h := snapshotHead{name: snapshotName{1, 2, 3}, conf: someNodes}
	f.Add(h.append(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= 16 {
			copy(b, snapshotMagic[:])
			order.PutUint32(b[8:], checksum(b[12:])) // so that all comes to be parsed
		}
		if h, err := parseSnapshotHead(b); err == nil && !bytes.Equal(h.append(nil), b) {
			t.Fatalf("%x is read as %+v", b, h)
		}
	})
}
