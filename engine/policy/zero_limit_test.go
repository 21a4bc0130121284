package policy

import (
	"bytes"
	"strings"
	"testing"
)

func TestALimitOfZeroNeedsItsLevel(t *testing.T) {
	s := new(Set).Edit()
	s.SetNow(1_900_000_000e9)
	put := func(spec string) {
		t.Helper()
		p, wrong := Parse([]byte("p"), bytes.Fields([]byte(spec)))
		if wrong != nil {
			t.Fatal(wrong)
		}
		if err := s.Put(p); err != nil {
			t.Fatal(err)
		}
	}
	want := func(level int, format byte) {
		t.Helper()
		p := s.Get([]byte("p")).Policy
		record := p.Append(nil)
		stored, err := Decode(record)
		if err != nil || stored != p || s.Level() != level || record[0] != format {
			t.Errorf("%v: level %d, format %d, %v", p.Words(), s.Level(), record[0], err)
		}
	}
	put("calendar-window 0 lifetime")
	s.Mark("p", 1)
	s.MarkZeros("p")
	want(PlansLevel, format6)
	s.Delete("p")

	put("calendar-window 0 month HISTORY 1")
	want(OverageLevel, format8)
	s.Delete("p")
	if s.Level() != OverageLevel {
		t.Errorf("its tombstone has level %d", s.Level())
	}

	put("calendar-window 5 month HISTORY 1")
	want(ReceiptsLevel, format5)
	s.Mark("p", 1)
	s.MarkZeros("p")
	put("calendar-window 6 month HISTORY 1")
	want(OverageLevel, format8)
}

func TestALimitOfZeroNeedsAPolicy(t *testing.T) {
	var p Policy
	inline := ParseInline([]byte("calendar-window:0:month"), &p)
	if err := ParseInline([]byte("calendar-window:5:month"), &p); err != nil {
		t.Fatal(err)
	}
	p.Name = "@rule"
	_, ofRule := ParseOverrideRequest(&p, bytes.Fields([]byte("0 month")))
	for _, err := range []*Error{inline, ofRule} {
		if err == nil || !strings.Contains(err.Error(), "only a named policy has grants") {
			t.Errorf("got %v", err)
		}
	}
}
