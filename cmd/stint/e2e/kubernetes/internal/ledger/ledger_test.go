package ledger

import (
	"strings"
	"testing"
)

func TestAcknowledgeFindsLostAndDoubledUnits(t *testing.T) {
	for used, want := range map[int64]string{10: "1 units lost", 11: "", 13: "", 14: "1 units doubled"} {
		account := Account{Min: 10, Max: 12}
		err := account.Acknowledge(used)
		if (err == nil) != (want == "") || (err != nil && !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%d used after 10 acknowledged and 2 unknown: got %v, want %q", used, err, want)
		}
		if err := account.Acknowledge(used + 1); err != nil {
			t.Errorf("the request after %d: %v", used, err)
		}
	}
}
