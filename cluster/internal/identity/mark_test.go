package identity

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestMarksHaveAVersion(t *testing.T) {
	if got := string(EncodeMark("why")); got != "\x01why" {
		t.Errorf("a mark is stored as %q", got)
	}
	for value, want := range map[string]struct {
		text    string
		refused bool
	}{"": {}, "\x01why": {text: "why"}, "\x02why": {refused: true}} {
		log := raft.NewInmemStore()
		_ = log.Set(KeyRemoved, []byte(value))
		if text, err := ReadMark(log, KeyRemoved); text != want.text || (err != nil) != want.refused {
			t.Errorf("%q: %q, %v", value, text, err)
		}
	}
}
