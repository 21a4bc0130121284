package command

import "testing"

func TestFoldEqual(t *testing.T) {
	for _, c := range []struct {
		arg, word string
		want      bool
	}{{"peek", "PEEK", true}, {"PeEk", "PEEK", true}, {"PEE", "PEEK", false}, {"PEEKS", "PEEK", false}, {"", "PEEK", false}, {"no-evict", "NO-EVICT", true}, {"[", "{", false}, {"@", "`", false}} {
		if got := EqualFold([]byte(c.arg), c.word); got != c.want {
			t.Errorf("EqualFold(%q, %q) = %v", c.arg, c.word, got)
		}
	}
}

func TestParseNumber(t *testing.T) {
	const most = 1<<64 - 1
	for _, c := range []struct {
		arg  string
		max  uint64
		want uint64
		ok   bool
	}{
		{"0", most, 0, true}, {"0", 0, 0, true}, {"7", 9, 7, true}, {"10", 10, 10, true}, {"11", 10, 0, false}, {"9", 8, 0, false}, {"1", 0, 0, false},
		{"18446744073709551615", most, most, true}, {"18446744073709551616", most, 0, false}, {"99999999999999999999", most, 0, false},
		{"", most, 0, false}, {"+1", most, 0, false}, {"-1", most, 0, false}, {"-0", most, 0, false}, {"01", most, 0, false}, {"00", most, 0, false},
		{" 1", most, 0, false}, {"1 ", most, 0, false}, {"1_0", most, 0, false}, {"0x1", most, 0, false}, {"1e1", most, 0, false}, {"1.", most, 0, false}, {"a", most, 0, false}, {"/", most, 0, false}, {":", most, 0, false},
	} {
		if got, ok := ParseNumber([]byte(c.arg), c.max); got != c.want || ok != c.ok {
			t.Errorf("ParseNumber(%q, %d) = %d, %v; want %d, %v", c.arg, c.max, got, ok, c.want, c.ok)
		}
	}
}
