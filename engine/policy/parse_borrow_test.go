package policy

import (
	"bytes"
	"encoding/hex"
	"testing"
)

// Files and nodes have these bytes: other ones need a new format.
func TestOnlyAHorizonNeedsTheFourthFormat(t *testing.T) {
	for spec, want := range map[string]string{
		"100 1/s":             "01010000000064" + "64018094ebdc03000000" + "61",
		"100 1/s BORROW no":   "04010000000064" + "64018094ebdc03000000" + "000000" + "00" + "01" + "61",
		"100 1/s BORROW 10ms": "04010000000064" + "64018094ebdc03000000" + "000000" + "00" + "80dac409" + "61",
	} {
		p, err := Parse([]byte("a"), bytes.Fields([]byte(spec)))
		if got := hex.EncodeToString(p.Append(nil)); err != nil || got != want {
			t.Errorf("%s: %s, %v", spec, got, err)
		}
	}
}
