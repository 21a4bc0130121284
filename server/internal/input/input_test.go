package input

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

func TestBool(t *testing.T) {
	for text, want := range map[string]bool{"True": true, "YES": true, "on ": true, "1": true, "False": false, "n": false, "Off": false, "0": false} {
		if got, ok := Bool(text); !ok || got != want {
			t.Errorf("%q is %v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "2", "maybe", "null"} {
		if _, ok := Bool(text); ok {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestCheckRate(t *testing.T) {
	for word, want := range map[string]string{
		"1.000/h": "1000/h or 1/h", "10.500": "10500 or 10.5", "1.125/m": "1125/m or 1.1250/m", "100.000/30d": "100000/30d or 100/30d",
	} {
		if err := CheckRate(word); err == nil || err.Error() != "ambiguous rate '"+word+"': write "+want {
			t.Errorf("%s: %v, want the advice %s", word, err, want)
		}
	}
	for _, word := range []string{"0.125/s", "1.125", "1.5/h", "1.1250/m", "1000.000/h", "1000/h", "1000/1000h"} {
		if err := CheckRate(word); err != nil {
			t.Error(err)
		}
	}
}

func FuzzText(f *testing.F) {
	for _, text := range []string{"", "secret\r\n", "pä😀", "\xff\xfe\x00\xd8", "\xff\xfe\x00\x00", "a\x00"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := string(Text([]byte(text)))
		if !utf8.ValidString(got) && !strings.HasSuffix(text, got) {
			t.Errorf("%q is neither decoded nor kept: %q", text, got)
		}
		if strings.ContainsAny(text, "\x00\ufeff\ufffd") {
			return
		}
		if got != text {
			t.Errorf("UTF-8 %q becomes %q", text, got)
		}
		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			for written, want := range map[string]string{"\ufeff" + text: text, "ab" + text: "ab" + text} {
				data, _ := binary.Append(nil, order, utf16.Encode([]rune(written)))
				if got := string(Text(data)); got != want {
					t.Errorf("%q in %v becomes %q", written, order, got)
				}
			}
		}
	})
}
