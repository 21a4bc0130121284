package limit

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"
)

func TestDecoderReadsWhatUvarintDoes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 50_000 {
		b := make([]byte, random.IntN(13))
		continued := random.IntN(12)
		for i := range b {
			b[i] = byte(random.Uint32() >> random.IntN(32))
			if i < continued {
				b[i] |= 0x80
			}
		}
		want, n := binary.Uvarint(b)
		d := decoder{b: b}
		got := d.readUvarint()
		if bad := n <= 0 || want > math.MaxInt64; d.failed != bad || (!bad && (got != int64(want) || len(d.b) != len(b)-n)) {
			t.Fatalf("%x is %d with %d bytes left (bad: %v), want %d of %d bytes", b, got, len(d.b), d.failed, want, n)
		}
	}
}
