package fields

import (
	"encoding/binary"
	"math"
	"testing"
)

func FuzzNumberReadsAVarint(f *testing.F) {
	for _, x := range []uint64{0, 127, 128, math.MaxInt64, math.MaxInt64 + 1, math.MaxUint64} {
		encoded := binary.AppendUvarint(nil, x)
		f.Add(encoded, int64(127))
		f.Add(encoded[:len(encoded)-1], int64(math.MaxInt64))
		f.Add(append(encoded, 1), int64(math.MaxInt64))
	}
	f.Fuzz(func(t *testing.T, encoded []byte, most int64) {
		want, n := binary.Uvarint(encoded)
		bad := n <= 0 || n > maxNumberBytes || int64(want) > most
		if bad {
			want = 0
			n = len(encoded)
		}
		r := Reader{Rest: encoded}
		if got := r.Number(most); got != int64(want) || r.Bad != bad || len(r.Rest) != len(encoded)-n {
			t.Errorf("%x up to %d is read as %d, leaving %+v", encoded, most, got, r)
		}
	})
}
