package render

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/operate"
)

func exported(t *testing.T, format UsageFormat, key string) string {
	var b strings.Builder
	w := NewUsageWriter(&b, format)
	if err := cmp.Or(w.Write([]UsageRow{{Key: key}}), w.Write(nil), w.Write([]UsageRow{{Key: "next"}}), w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

var keyCells = map[string]string{
	"acme": "acme", "a1": "a1", "müller": "müller", "marketing": "marketing", "550e8400-e29b": "550e8400-e29b", "ann@example.com": "ann@example.com",
	"=cmd|x": "'=cmd|x", "+x": "'+x", "-x": "'-x", "@SUM(A1)": "'@SUM(A1)", "＝x": "'＝x", " =x": `"' =x"`, "'x": "''x", "#N/A": "'#N/A",
	"007": "'007", "1e5": "'1e5", "1-2": "'1-2", "5PM": "'5PM", "SEPT2": "'SEPT2", "1-Mar": "'1-Mar", "true": "'true", "50%": "'50%",
	"x;=1": `"x;=1"`, `x",=1`: `"x"",=1"`, "x\n=1": `x\x0a=1`, "\t=1": `'\x09=1`, "x\xff\x1b": `x\xff\x1b`,
	"\u3000=1": "'\u3000=1", "\ufeff=1": "'\ufeff=1", "1\u00a0000": "'1\u00a0000", "\u200f007": "'\u200f007",
}

func TestAKeyStaysTextInASpreadsheet(t *testing.T) {
	for key, cell := range keyCells {
		if row := strings.Split(exported(t, UsageCSV, key), "\n")[1]; !strings.HasPrefix(row, cell+",") {
			t.Errorf("%q: %s, want %s", key, row, cell)
		}
	}
}

func FuzzAnExportedKeyIsReadBack(f *testing.F) {
	for key := range keyCells {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		rows, err := csv.NewReader(strings.NewReader(exported(t, UsageCSV, key))).ReadAll()
		if err != nil || len(rows) != 3 || operate.Unescape(strings.TrimPrefix(rows[1][0], "'")) != key {
			t.Errorf("CSV: %q, %v", rows, err)
		}
		var all struct{ Keys []UsageRow }
		if err := json.Unmarshal([]byte(exported(t, UsageJSON, key)), &all); err != nil || len(all.Keys) != 2 || operate.Unescape(all.Keys[0].Key) != key {
			t.Errorf("JSON: %+v, %v", all, err)
		}
	})
}
