//go:build integration && !race

package engine

import (
	"encoding/binary"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// These tests need their full size, which takes up to seconds each.

// TestASlidingLogHoldsAtMostItsEntries fails when a forced cost beyond them is lost, here or on a replica.
func TestASlidingLogHoldsAtMostItsEntries(t *testing.T) {
	ks := newKeyspace(t, Options{Shards: 1})
	w := limit.WindowLimit{Limit: 1_000_000, Period: limit.MaxPeriod}
	var tx Tx
	for i := range int64(limit.MaxLogEntries) {
		ks.BeginInto(&tx, t0+i)
		if _, err := tx.Window(limit.KindLog, []byte("k"), w, 1, limit.Force); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		tx.End()
	}
	ks.BeginInto(&tx, t0+limit.MaxLogEntries)
	defer tx.End()
	if _, err := tx.Window(limit.KindLog, []byte("k"), w, 1, limit.Force); err != nil {
		t.Error(err)
	}
	tx.End()
	o := ks.NewOverlay()
	if _, err := o.Begin(t0+second).Window(limit.KindLog, []byte("k"), w, 1, limit.Force); err != nil {
		t.Error(err)
	}
	if err := ks.Apply(o.Now(), o.Append(nil)); err != nil {
		t.Error(err)
	}
	if r, err := tx.Window(limit.KindLog, []byte("k"), w, 0, limit.Peek); err != nil || r.Remaining != -1_000_002 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestAMillionIDsTakeBoundedMemory(t *testing.T) {
	ks, p := newKeyspace(t, Options{}), NewPolicy(lendingPolicy(t, "100 1/s"))
	tx := ks.Begin(1e18)
	defer tx.End()
	id := make([]byte, 8)
	for i := range 1_000_000 {
		binary.BigEndian.PutUint64(id, uint64(i))
		if g, err := tx.Borrow(&p, lentKey, &Borrowing{ID: id, Want: 25}); err != nil || g.Total != int64(25*one(i < 4)) {
			t.Fatalf("id %d: %+v, %v", i, g, err)
		}
	}
	if n := tx.Memory(lentKey); n > 500 {
		t.Errorf("four loans take %d bytes", n)
	}
	p = NewPolicy(lendingPolicy(t, "1000000 1/s"))
	for i := range MaxLoans + 100 {
		_, err := tx.Borrow(&p, plainKey, &Borrowing{ID: fmt.Appendf(nil, "%0128d", i), Want: 1})
		if want := []error{nil, ErrLoansFull}[one(i >= MaxLoans)]; err != want {
			t.Fatalf("id %d: %v, want %v", i, err, want)
		}
	}
	if i, _ := tx.Inspect(plainKey); i.Lent != MaxLoans || tx.Memory(plainKey) > 900<<10 {
		t.Errorf("%+v in %d bytes", i, tx.Memory(plainKey))
	}
}

// TestNoMoreLeasesThanAKeyCanHold fails when a lease too many is taken, or when a LimitAll
// that has one takes anything.
func TestNoMoreLeasesThanAKeyCanHold(t *testing.T) {
	ks := newKeyspace(t, Options{})
	l := limit.LeaseLimit{Limit: 1 << 20, TTL: 3600 * second}
	p := NewPolicy(policy.Policy{Kind: limit.KindLeases, Limit: l.Params(), Scale: 100})
	tx := ks.Begin(t0)
	defer tx.End()
	for i := range limit.MaxLeases {
		if r, err := tx.Acquire([]byte("k"), l, 1, limit.Consume, fmt.Append(nil, i)); err != nil || r.Allowed != 1 {
			t.Fatal(i, r, err)
		}
	}
	if r, err := tx.Acquire([]byte("k"), l, 1, limit.Consume, []byte("new")); err != nil || r.Allowed != 0 || r.WaitMs != 3_600_000 {
		t.Errorf("%+v, %v", r, err)
	}
	if d, err := tx.Limit(&p, []byte("k"), 1, limit.Consume, []byte("new")); err != nil || d.Reason != ReasonQuota {
		t.Errorf("under a policy: %+v, %v", d, err)
	}
	all := []Request{{Policy: &p, Key: []byte("other"), Cost: 1, ID: []byte("new")}, {Policy: &p, Key: []byte("k"), Cost: 1, ID: []byte("new")}}
	if at, err := tx.LimitAll(all); at != 1 || err != nil || tx.Kind([]byte("other")) != limit.None {
		t.Errorf("together: %d, %v, and the other key holds %v", at, err, tx.Kind([]byte("other")))
	}
	all[1].ID = []byte("7") // is there, and lives on
	if at, err := tx.LimitAll(all); at != -1 || err != nil {
		t.Errorf("a renewal: %d, %v", at, err)
	}
}

func TestEveryKeyspaceDecidesByDefinitionAtFullSize(t *testing.T) { decideByDefinition(t, rapid.Check) }
