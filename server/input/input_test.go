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
	for _, text := range []string{"", "secret\r\n", "pä😀", "\xff\xfe\x00\xd8", "\xff\xfe\x00\x00", "a\x00", "caf\xe9", "a\ufffd"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Text("f", []byte(text))
		if strings.Contains(string(got), "\x00") || (err != nil && got != nil) {
			t.Errorf("%q gives %q, %v", text, got, err)
		}
		hasBOM := strings.HasPrefix(text, "\ufeff") || strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff")
		if hasBOM || strings.Contains(text, "\x00") {
			return
		}
		if string(got) != text || err != nil {
			t.Errorf("%q has no BOM, but becomes %q, %v", text, got, err)
		}
		if !utf8.ValidString(text) || strings.HasSuffix(text, "\ufffd") {
			return
		}
		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			data, _ := binary.Append(nil, order, utf16.Encode([]rune("\ufeff"+text)))
			if got, err := Text("f", data); string(got) != text || err != nil {
				t.Errorf("%q in %v becomes %q, %v", text, order, got, err)
			}
			if got, err := Text("f", append(data, 'a')); err == nil {
				t.Errorf("%q in %v with half a character becomes %q", text, order, got)
			}
		}
	})
}
