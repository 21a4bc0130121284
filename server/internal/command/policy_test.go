package command

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

func TestPolicySetExplainsALimitOfOneWord(t *testing.T) {
	for word, want := range map[string]string{"100/month": "like calendar-window 100 month", "100/m": "like 20 100/m"} {
		if got := newRoom(t).do("POLICY", "SET", "x", word); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", word, got, want)
		}
	}
}

// TestEveryOptionIsStoredAndShown fails for an option of package policy that its record or POLICY GET leaves out.
func TestEveryOptionIsStoredAndShown(t *testing.T) {
	const bucket, monthly = "5 1/s ", "calendar-window 5 month "
	examples := map[string][2]string{ // a limit that takes the option, and values that are not the default
		"unit": {bucket, "content-bytes"}, "fail": {bucket, "open"}, "shadow": {bucket, ""}, "jitter": {bucket, "10"}, "ban": {bucket, "3 1m 1h"},
		"scale": {bucket, "50"}, "tz": {monthly, "Europe/Berlin"}, "day": {monthly, "20"}, "borrow": {bucket, "no"},
		"history": {monthly, "12"},
	}
	shown := func(spec, field string) any {
		p, err := policy.Parse([]byte("p"), bytes.Fields([]byte(spec)))
		if err != nil {
			t.Fatalf("the example %q of option %s: %v", spec, field, err)
		}
		stored, decodeErr := policy.Decode(p.Append(nil))
		if decodeErr != nil || stored != p {
			t.Errorf("%s is stored as %v, %v", spec, stored.Words(), decodeErr)
		}
		for pair := range slices.Chunk(describePolicy(&engine.Policy{Policy: p}), 2) {
			if pair[0] == field {
				return pair[1]
			}
		}
		return nil
	}
	for _, o := range policy.Options() {
		x := examples[o.Word]
		if with := shown(x[0]+o.Word+" "+x[1], o.Word); with == nil || with == shown(x[0], o.Word) {
			t.Errorf("POLICY GET does not show option %s: add it to describePolicy", o.Word)
		}
	}
}
