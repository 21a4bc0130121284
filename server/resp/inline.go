package resp

// AppendWords splits an inline command into arguments and appends them to dst, in linear time. The line ending is
// optional, and a blank line has no arguments. Arguments are unescaped in place, which overwrites line. AppendWords
// allocates only if dst lacks capacity; MaxWords gives a sufficient size.
//
// The syntax is that of Redis, except that vertical tabs and form feeds are ordinary bytes. Spaces, tabs and
// carriage returns separate arguments. Between double quotes, \n \r \t \b \a and \xHH are escapes, and a backslash
// before any other byte means that byte. Between single quotes, only \' is an escape. A quote may open within an
// argument, but the closing quote must end the argument.
func AppendWords(dst [][]byte, line []byte) ([][]byte, *ProtocolError) {
	line = trimLineEnd(line)
	for i := 0; ; {
		for i < len(line) && isBlank(line[i]) {
			i++
		}
		if i == len(line) {
			return dst, nil
		}
		start, w := i, i
		for i < len(line) && !isBlank(line[i]) {
			c := line[i]
			i++
			if c != '"' && c != '\'' {
				line[w] = c
				w++
				continue
			}
			i, w = unquote(line, i, w, c)
			if i < 0 {
				return dst, errQuotes
			}
			break
		}
		// Cap the slice, so that appending to this argument cannot overwrite the next one.
		dst = append(dst, line[start:w:w])
	}
}

// MaxWords returns the maximum number of arguments in an inline command of n bytes.
func MaxWords(n int) int { return (n + 1) / 2 }

// unquote unescapes the quoted string whose content starts at line[i], and writes it to line[w:]. It returns the
// new read and write positions. The read position is -1 if the closing quote is missing, or is not followed by a
// blank or the end of the line.
func unquote(line []byte, i, w int, quote byte) (int, int) {
	for i < len(line) {
		c := line[i]
		i++
		switch {
		case c == quote:
			if i < len(line) && !isBlank(line[i]) {
				return -1, w
			}
			return i, w
		case c == '\\' && i < len(line) && quote == '"':
			c = line[i]
			i++
			if c == 'x' && i+1 < len(line) {
				if high, low := hexDigit(line[i]), hexDigit(line[i+1]); high >= 0 && low >= 0 {
					c = byte(high<<4 | low)
					i += 2
				}
				break
			}
			c = unescapeByte(c)
		case c == '\\' && i < len(line) && line[i] == '\'':
			c = '\''
			i++
		}
		line[w] = c
		w++
	}
	return -1, w
}

// unescapeByte returns the byte for the escape sequence \c in a double-quoted string.
func unescapeByte(c byte) byte {
	switch c {
	case 'n':
		return '\n'
	case 'r':
		return '\r'
	case 't':
		return '\t'
	case 'b':
		return '\b'
	case 'a':
		return '\a'
	}
	return c
}

// hexDigit returns the value of a hexadecimal digit, or -1.
func hexDigit(c byte) int {
	switch {
	case '0' <= c && c <= '9':
		return int(c - '0')
	case 'a' <= c && c <= 'f':
		return int(c-'a') + 10
	case 'A' <= c && c <= 'F':
		return int(c-'A') + 10
	}
	return -1
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\r' }

// trimLineEnd cuts "\n" or "\r\n" off the end.
func trimLineEnd(line []byte) []byte {
	if n := len(line); n > 0 && line[n-1] == '\n' {
		line = line[:n-1]
	}
	if n := len(line); n > 0 && line[n-1] == '\r' {
		line = line[:n-1]
	}
	return line
}
