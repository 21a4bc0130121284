package tools

import (
	"slices"
	"testing"
)

func TestTopShowsTheKeyOfABurst(t *testing.T) {
	d := newDesk(t, "POLICY SET api 1 1/h")
	burst := slices.Repeat([][]string{{"LIMIT", "api", "worst", "2"}}, 920)
	few := slices.Repeat([][]string{{"LIMIT", "api", "other", "2"}}, 3)
	if _, err := d.connect().Do(t.Context(), append(burst, few...)...); err != nil {
		t.Fatal(err)
	}
	d.want("top", "Denied most:\n  api:worst  920 in total since ", "\n  api:other  3 in total since ", "exit 0")
	d.want("top --json", `"key": "api:worst"`, `"error_per_minute"`, `!"denials`)
}
