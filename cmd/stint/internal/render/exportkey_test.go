package render

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestAnExportKeepsKeysThatAreText(t *testing.T) {
	keys := map[string]string{
		`a\b`: `a\\b`, "a\xff\xe3\x80": `a\xff\xe3\x80`, "a\x1b[2J\r\x7f": `a\x1b[2J\x0d\x7f`, "a\u009b\u0085": `a\xc2\x9b\xc2\x85`,
		"a\u202a\u202e": `a\xe2\x80\xaa\xe2\x80\xae`, "a\u2066\u2069": `a\xe2\x81\xa6\xe2\x81\xa9`, "a\u2028\u2029": `a\xe2\x80\xa8\xe2\x80\xa9`,
	}
	for _, text := range []string{
		"山田\u3000商店", "Dupont\u00a0SA", "Prix\u202fnet", "می\u200cخواهم", "a👩\u200d💻", "שלום\u200f", "Soft\u00adware", "吉\ue000", "a\ufffd", "a\U0003fff0",
	} {
		keys[text] = text
	}
	for key, want := range keys {
		var all struct{ Keys []UsageRow }
		err := json.Unmarshal([]byte(exported(t, UsageJSON, key)), &all)
		if err != nil || all.Keys[0].Key != want {
			t.Errorf("JSON: %+v, %v, want %q", all, err, want)
		}
		if table := exported(t, UsageTable, key); !strings.Contains(table, "  "+want+"\n") {
			t.Errorf("table: %q, want %q", table, want)
		}
		if csv := exported(t, UsageCSV, key); !strings.Contains(csv, "\n"+want+",") {
			t.Errorf("CSV: %q, want %q", csv, want)
		}
	}
}
