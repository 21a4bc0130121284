package policy

import (
	"bytes"
	"errors"
	"testing"
)

// lapsedRecord returns the record of a policy whose History was just dropped.
func lapsedRecord(t testing.TB) []byte {
	s := new(Set).Edit()
	s.SetNow(1_900_000_000e9)
	for _, options := range []string{" HISTORY 12", ""} {
		p, wrong := Parse([]byte("plan"), bytes.Fields([]byte("calendar-window 9 month TZ Europe/Berlin"+options)))
		if wrong != nil {
			t.Fatal(wrong)
		}
		if err := s.Put(p); err != nil {
			t.Fatal(err)
		}
	}
	return s.Get([]byte("plan")).Append(nil)
}

func TestTheRecordOfALapse(t *testing.T) {
	record := lapsedRecord(t)
	p, err := Decode(record)
	if err != nil || record[0] != format7 || p.History != 0 || !p.Records(1_900_000_001e9) || p.Records(1_903_000_000e9) {
		t.Fatalf("format %d: %+v, %v", record[0], p, err)
	}
	for n := range len(record) - len(p.Name) {
		if _, err := Decode(record[:n]); !errors.Is(err, ErrDamaged) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
}
