package input

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// Text returns the content of a text file as UTF-8 without a byte order mark (BOM). It also decodes UTF-16, which
// Windows PowerShell writes. UTF-16 is recognized by a BOM or by two leading ASCII characters. Other encodings and
// invalid UTF-16 are returned unchanged.
func Text(data []byte) []byte {
	if text, ok := decodeUTF16(data); ok {
		data = text
	}
	return bytes.TrimPrefix(data, []byte("\ufeff"))
}

func decodeUTF16(data []byte) ([]byte, bool) {
	if text, ok := fromUTF16(data, binary.LittleEndian); ok {
		return text, true
	}
	return fromUTF16(data, binary.BigEndian)
}

func fromUTF16(data []byte, order binary.ByteOrder) ([]byte, bool) {
	ascii := func(at int) bool { return at < len(data) && order.Uint16(data[at:])-1 < 0x7f }
	if len(data) == 0 || len(data)%2 != 0 || (order.Uint16(data) != 0xfeff && !(ascii(0) && ascii(2))) {
		return nil, false
	}
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	text := []byte(string(utf16.Decode(units)))
	return text, !bytes.ContainsAny(text, "\x00\ufffd") // reject UTF-32 and unpaired surrogates
}
