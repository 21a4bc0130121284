package input

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// Text returns the content of a text file as UTF-8 without a byte order mark. It decodes UTF-16, which Windows
// PowerShell writes, if there is a mark or the text begins with two ASCII characters. Anything else is returned as it
// is, also damaged UTF-16.
func Text(data []byte) []byte {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if text, ok := fromUTF16(data, order); ok {
			data = text
			break
		}
	}
	return bytes.TrimPrefix(data, []byte("\ufeff"))
}

func fromUTF16(data []byte, order binary.ByteOrder) ([]byte, bool) {
	ascii := func(at int) bool { return at < len(data) && order.Uint16(data[at:])-1 < 0x7f }
	if len(data) == 0 || len(data)%2 != 0 || order.Uint16(data) != 0xfeff && !(ascii(0) && ascii(2)) {
		return nil, false
	}
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	text := []byte(string(utf16.Decode(units)))
	return text, !bytes.ContainsAny(text, "\x00\ufffd") // UTF-32, or half of a surrogate pair
}
