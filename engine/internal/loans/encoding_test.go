package loans

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

var params = limit.Params{A: 1000, B: 7, C: 1e9}

// sample returns a bucket with two loans, and the change that made the second.
func sample() (limit.Value, []byte) {
	v, data := limit.Value{}, []byte(nil)
	for _, id := range []string{"a", "b"} {
		w := Open(&v, params, 1000)
		w.Decide(&limit.Request{Admit: 1000, Cost: 3})
		w.Report([]byte(id), Totals{Refused: 2})
		w.Lend(10, 1000)
		_, _ = w.Renew(5000)
		if v.Object == nil {
			v = limit.Value{Kind: limit.KindLoans, Limit: params, Object: new(Bucket)}
		}
		data = w.AppendChange(nil)
		v.Object.Change(&limit.Change{Data: data})
	}
	return v, data
}

// Files and nodes have these bytes: other ones need a new format level.
func TestEncodingsStay(t *testing.T) {
	v, data := sample()
	if got := hex.EncodeToString(limit.AppendValue(nil, &v)); got != "100ae807078094ebdc03b1f4db9803010201610a0000000200f02ee80701620a0000000200f02ee807" {
		t.Errorf("the value is %s", got)
	}
	if got := hex.EncodeToString(data); got != "e807b1f4db98030101620a0000000200f02ee807" {
		t.Errorf("the change is %s", got)
	}
}

func FuzzDecode(f *testing.F) {
	v, data := sample()
	f.Add(limit.AppendValue(nil, &v), data, int64(3000))
	f.Fuzz(func(t *testing.T, value, data []byte, now int64) {
		v, _, err := limit.DecodeValue(value)
		if err != nil && !errors.Is(err, limit.ErrDamaged) && !errors.Is(err, limit.ErrVersion) {
			t.Fatal(err)
		}
		if err != nil || v.Kind != limit.KindLoans {
			return
		}
		w := Open(&v, params, now&limit.MaxTime)
		if r, _ := w.Decide(&limit.Request{Admit: 1000, Cost: 500}); (r.Allowed == 0 && r.WaitMs < 1) || v.Expiry() < 0 || w.HorizonMs(1000, 0) < 0 {
			t.Fatalf("%+v, expiry %d", r, v.Expiry())
		}
		c := &limit.Change{Data: data}
		if v.Object.CanChange(c) != nil {
			return
		}
		most := v.Object.Bytes() + v.Object.GrowBy(c)
		v.Object.Change(c)
		if v.Object.Bytes() > most {
			t.Fatalf("%d bytes, announced were %d", v.Object.Bytes(), most)
		}
		again, stored := new(Bucket), v.Object.Append(nil)
		if _, err := again.Decode(stored); err != nil || !bytes.Equal(again.Append(nil), stored) || again.lent != v.Object.(*Bucket).lent {
			t.Fatalf("%x does not come back: %v", stored, err)
		}
	})
}
