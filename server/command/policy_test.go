package command

import (
	"strings"
	"testing"
)

func TestPolicySetExplainsALimitOfOneWord(t *testing.T) {
	for word, want := range map[string]string{"100/month": "like calendar-window 100 month", "100/m": "like 20 100/m"} {
		if got := newRoom(t).do("POLICY", "SET", "x", word); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", word, got, want)
		}
	}
}
