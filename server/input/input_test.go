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
