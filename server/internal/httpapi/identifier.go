package httpapi

import (
	"encoding/json"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// identifier is a JSON string that names a request, a lease or a key. encoding/json replaces invalid UTF-8 and lone
// surrogates with U+FFFD, so different names can collide. identifier records whether such a replacement happened.
type identifier struct {
	text           string
	invalidUnicode string // describes the first replaced sequence; empty if nothing was replaced
}

func (id *identifier) UnmarshalJSON(literal []byte) error {
	if string(literal) == "null" {
		return nil
	}
	if err := json.Unmarshal(literal, &id.text); err != nil {
		return err
	}
	id.invalidUnicode = describeInvalidUnicode(literal)
	return nil
}

// encodingError returns the error for a JSON member that contains invalid Unicode.
func (id *identifier) encodingError(member string) error {
	return fmt.Errorf("invalid %s: it has %s; send valid Unicode in UTF-8, and binary data as hex or Base64", member, id.invalidUnicode)
}

// describeInvalidUnicode describes the first invalid UTF-8 byte or lone surrogate in a well-formed JSON string, or
// returns "".
func describeInvalidUnicode(literal []byte) string {
	const escape = len(`\u0000`)
	for len(literal) > 0 {
		r, size := utf8.DecodeRune(literal)
		switch unit := parseUnicodeEscape(literal); {
		case r == utf8.RuneError && size == 1:
			return fmt.Sprintf("the byte %#x, which is invalid UTF-8", literal[0])
		case utf16.IsSurrogate(unit):
			if utf16.DecodeRune(unit, parseUnicodeEscape(literal[escape:])) == utf8.RuneError {
				return "the lone surrogate " + string(literal[:escape])
			}
			size = 2 * escape
		case r == '\\':
			size = 2 // skip the escaped byte too, which may itself be a backslash
		}
		literal = literal[size:]
	}
	return ""
}

// parseUnicodeEscape returns the UTF-16 code unit of the \u escape that text begins with, or else 0.
func parseUnicodeEscape(text []byte) rune {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	unit, _ := strconv.ParseUint(string(text[2:6]), 16, 16)
	return rune(unit)
}
