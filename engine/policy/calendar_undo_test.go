package policy

import (
	"bytes"
	"testing"
)

func editAt(t *testing.T, s *Set, day int64, spec string) Policy {
	t.Helper()
	s.SetNow(1_900_000_000e9 + day*dayNs)
	p, wrong := Parse([]byte("p"), bytes.Fields([]byte(spec)))
	if wrong != nil || s.Put(p) != nil {
		t.Fatal(spec, wrong)
	}
	p = s.Get([]byte("p")).Policy
	if stored, err := Decode(p.Append(nil)); err != nil || stored != p {
		t.Errorf("%s is read as %+v, %v", spec, stored, err)
	}
	return p
}

func TestOnlyAReturnToARecentCalendarIsAnUndo(t *testing.T) {
	s := new(Set).Edit()
	for _, step := range []struct {
		day    int64
		spec   string
		isUndo bool
	}{
		{0, "calendar-window 5 month HISTORY 1", false},
		{0, "calendar-window 5 year", false},
		{1, "token-bucket 5 1/s", false},
		{2, "calendar-window 5 month DAY 31", false},
		{34, "calendar-window 9 month", true},
		{35, "calendar-window 7 month SHADOW", true},
		{35, "calendar-window 7 month DAY 5", false},
		{35, "calendar-window 7 month", true},
		{35, "calendar-window 7 month DAY 5", false},
		{35, "calendar-window 7 month", true},
		{36, "calendar-window 7 day", false},
		{69, "calendar-window 7 month", false},
		{69, "calendar-window 7 month TZ Asia/Tokyo", false},
		{69, "calendar-window 7 month HISTORY 1", true},
		{69, "calendar-window 7 year HISTORY 1", false},
		{120, "calendar-window 7 month HISTORY 1", false},
		{120, "calendar-window 7 year HISTORY 1", true},
		{120, "calendar-window 7 month HISTORY 1", true},
	} {
		p := editAt(t, s, step.day, step.spec)
		if _, isUndo := p.LastCalendarEdit(); isUndo != step.isUndo {
			t.Errorf("%+v: undo %v", step, isUndo)
		}
	}
	s.Delete("p")
	if s.Level() != UndoLevel {
		t.Errorf("the tombstone has level %d", s.Level())
	}
}

func TestAMirrorRecordsNoEdits(t *testing.T) {
	s := new(Set).Edit()
	s.MarkMirror()
	editAt(t, s, 0, "calendar-window 5 month HISTORY 3")
	if p := editAt(t, s, 0, "calendar-window 5 year"); p.calendarEdit.at != 0 || p.HasLapsed() {
		t.Errorf("the policy is %+v", p)
	}
}

func TestTheEncodingOfACalendarEdit(t *testing.T) {
	s := new(Set).Edit()
	editAt(t, s, 0, "calendar-window 5 year")
	editAt(t, s, 0, "calendar-window 5 month")
	p := editAt(t, s, 0, "calendar-window 5 year")
	// Later versions must read these bytes.
	const stored = "\t\t\x00\x00\x00\x00d\x05\x00\x80\x80\x8c\xed\xb2\xba\x828\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x81\x80\xf8\x89\xef\xfd\x89\xaf\x1a\x83\x80\x80\x80\x80\x01p"
	if got := string(p.Append(nil)); got != stored {
		t.Errorf("%+q", got)
	}
}
