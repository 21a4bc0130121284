package caller

import "strings"

// AppendCookie appends the canonical form of a cookie's value, which a hashed key uses. Values that some backend
// reads as equal have the same form: Express, PHP and Rack decode %xx, Rack reads "+" as a space, and Python decodes
// backslash escapes. value must be without its surrounding quotes.
func AppendCookie(dst []byte, value string) []byte {
	onlyPercent := hasOnlyPercentEscapes(value)
	for value != "" {
		literal := indexEscape(value, onlyPercent)
		dst, value = append(dst, value[:literal]...), value[literal:]
		if value == "" {
			break
		}
		c, size := unescapeCookieByte(value)
		if c == ' ' {
			c = '+'
		}
		dst, value = append(dst, c), value[size:]
	}
	return dst
}

// AppendPlainCookie appends a cookie's value with only those escapes decoded that no encoder writes, such as %61 for
// "a". So it does not change the value that a backend has set, which a plain key holds. A backslash is an escape only
// if the value was quoted. Some encoders do write %2D, %2E and %5F, and JSON has \u.
func AppendPlainCookie(dst []byte, value string, quoted bool) []byte {
	onlyPercent := hasOnlyPercentEscapes(value)
	for value != "" {
		literal := indexEscape(value, onlyPercent)
		dst, value = append(dst, value[:literal]...), value[literal:]
		if value == "" {
			break
		}
		c, size := unescapeCookieByte(value)
		needless := c|0x20-'a' < 26 || c-'0' < 10
		if value[0] == '\\' {
			isWordByte := needless || c == '-' || c == '_' || c == '.'
			needless = quoted && isWordByte && !strings.HasPrefix(value, `\u`)
		}
		if needless {
			dst = append(dst, c)
		} else {
			dst = append(dst, value[:size]...)
		}
		value = value[size:]
	}
	return dst
}

func hasOnlyPercentEscapes(value string) bool {
	return strings.IndexByte(value, '\\') < 0 && strings.IndexByte(value, ' ') < 0
}

// indexEscape returns the index of the first percent sign, backslash or space, or len(value). The search for a percent
// sign alone is several times as fast.
func indexEscape(value string, onlyPercent bool) int {
	if onlyPercent {
		return int(min(uint(strings.IndexByte(value, '%')), uint(len(value)))) // as unsigned, −1 is the largest index
	}
	i := 0
	for i < len(value) && value[i] != '%' && value[i] != '\\' && value[i] != ' ' {
		i++
	}
	return i
}

// unescapeCookieByte decodes the first byte or escape of value, and returns the number of bytes that it has read.
func unescapeCookieByte(value string) (c byte, size int) {
	switch {
	case value[0] == '%' && len(value) >= 3:
		if c, ok := parseByte(value[1:3], 16); ok {
			return c, 3
		}
	case value[0] == '\\' && len(value) >= 2:
		if c, ok := parseByte(value[1:min(len(value), 4)], 8); ok && len(value) >= 4 {
			return c, 4
		}
		return value[1], 2
	}
	return value[0], 1
}

// parseByte is like strconv.ParseUint for 8 bits, but does not allocate an error.
func parseByte(digits string, base int) (c byte, ok bool) {
	n := 0
	for i := range len(digits) {
		digit := strings.IndexByte("0123456789abcdefABCDEF", digits[i])
		if digit >= 16 {
			digit -= 6
		}
		if digit < 0 || digit >= base {
			return 0, false
		}
		n = n*base + digit
	}
	return byte(n), n < 256
}
