package resp

import (
	"bytes"
	"errors"
)

// shape says how a value is framed after its type byte.
type shape uint8

const (
	shapeInvalid   shape = iota
	shapeLine            // text up to the end of the line
	shapeInteger         // a number that ends the line
	shapeBulk            // a length, and that many bytes on the next line
	shapeAggregate       // a count, and that many values, or pairs of values in a map
)

// shapes has the shape of each type byte of RESP2 and RESP3.
var shapes = [256]shape{
	'+': shapeLine, '-': shapeLine, '_': shapeLine, ',': shapeLine, '(': shapeLine, '#': shapeLine,
	':': shapeInteger,
	'$': shapeBulk, '=': shapeBulk,
	'*': shapeAggregate, '~': shapeAggregate, '>': shapeAggregate, '%': shapeAggregate,
}

// countValues returns how many values follow the header of an aggregate of length n.
func countValues(kind byte, n int64) int64 {
	if kind == '%' {
		return 2 * n
	}
	return n
}

// parseNumber parses the integer or length that starts at b[at] and ends the line. next is the offset after the
// line, or −1 if the line is malformed.
func parseNumber(b []byte, at int) (n int64, next int) {
	negative := at < len(b) && b[at] == '-'
	if negative {
		at++
	}
	for ; uint(at) < uint(len(b)) && b[at]-'0' <= 9; at++ {
		n = 10*n + int64(b[at]-'0')
	}
	if at+2 > len(b) || b[at] != '\r' {
		return 0, -1
	}
	if negative {
		n = -n
	}
	return n, at + 2
}

// ErrDamaged is returned for a malformed reply: one that is truncated, is not valid RESP or has the wrong shape for
// the command. Such a reply may come from another node.
var ErrDamaged = errors.New("malformed reply from the store")

// ErrorReply is the text of an error reply.
type ErrorReply string

func (e ErrorReply) Error() string { return string(e) }

// ErrorOf returns the text of an error reply. ok is false if reply is not an error.
func ErrorOf(reply []byte) (line ErrorReply, ok bool) {
	if len(reply) == 0 || reply[0] != '-' {
		return "", false
	}
	text, _, _ := bytes.Cut(reply[1:], []byte("\r"))
	return ErrorReply(text), true
}

// ReplySize returns the length of the first reply in b, or len(b) if that reply is incomplete or malformed.
func ReplySize(b []byte) int {
	c := NewCursor(b)
	c.Skip(1)
	return c.pos
}

// Cursor decodes replies in memory, in a single pass and without allocating. After malformed input it is at the
// end, so a caller can read several values and then check Err once.
type Cursor struct {
	replies   []byte
	pos       int // read offset in replies
	malformed bool
}

// NewCursor returns a cursor over RESP2 or RESP3 replies. The byte slices that the cursor returns alias replies.
func NewCursor(replies []byte) Cursor { return Cursor{replies: replies} }

// Rest returns the unread bytes.
func (c *Cursor) Rest() []byte { return c.replies[c.pos:] }

// Discard skips n bytes of Rest, which the caller has recognized as whole values.
func (c *Cursor) Discard(n int) { c.pos += n }

// Err returns ErrDamaged if anything could not be read so far.
func (c *Cursor) Err() error {
	if c.malformed {
		return ErrDamaged
	}
	return nil
}

// MarkMalformed flags the input as malformed and skips the rest.
func (c *Cursor) MarkMalformed() { c.pos, c.malformed = len(c.replies), true }

// Next reads one value; for an aggregate, it reads only the header. kind is the type byte, or 0 if the input is
// malformed. n is the value of an integer, or the length of a bulk string or aggregate, which is negative for a
// null of RESP2. text is the content of any type other than an integer or aggregate.
func (c *Cursor) Next() (kind byte, n int64, text []byte) {
	b, at := c.replies, c.pos
	if uint(at) >= uint(len(b)) {
		c.MarkMalformed()
		return 0, 0, nil
	}
	kind = b[at]
	shape := shapes[kind]
	if shape == shapeLine {
		end := at + bytes.IndexByte(b[at:], '\n') - 1
		if end <= at {
			c.MarkMalformed()
			return 0, 0, nil
		}
		c.pos = end + 2
		return kind, 0, b[at+1 : end]
	}
	n, at = parseNumber(b, at+1)
	c.pos = at
	switch {
	case at < 0, shape == shapeInvalid:
	case shape != shapeBulk, n < 0:
		return kind, n, nil
	case n <= int64(len(b)-at)-2:
		c.pos += int(n) + 2
		return kind, n, b[at : at+int(n)]
	}
	c.MarkMalformed()
	return 0, 0, nil
}

// Skip discards n values, including nested ones.
func (c *Cursor) Skip(n int64) {
	b := c.replies
	for ; n > 0 && !c.malformed; n-- {
		if at := c.pos; uint(at) < uint(len(b)) && b[at] == ':' { // fast path: most values are short integers
			for at++; at < len(b) && b[at] != '\n'; at++ {
			}
			if at < len(b) {
				c.pos = at + 1
				continue
			}
		}
		if kind, length, _ := c.Next(); shapes[kind] == shapeAggregate && length > 0 {
			n += countValues(kind, min(length, int64(len(b))))
		}
	}
}

// Integers reads the next len(dst) values into dst. If a value is not an integer, Err returns an error.
func (c *Cursor) Integers(dst []int64) {
	b, at := c.replies, c.pos
	for i := range dst {
		if uint(at) >= uint(len(b)) || b[at] != ':' {
			at = -1
			break
		}
		dst[i], at = parseNumber(b, at+1)
	}
	c.pos = at
	if at < 0 {
		c.MarkMalformed()
	}
}

// Text reads a string, or the text of an error. It returns nil for a null.
func (c *Cursor) Text() []byte {
	kind, _, text := c.Next()
	if kind == '_' {
		return nil
	}
	return text
}

// Array reads the length of an array. An error is an ErrorReply or ErrDamaged.
func (c *Cursor) Array() (int64, error) {
	if b := c.Rest(); len(b) >= 4 && b[0] == '*' && b[1]-'0' <= 9 && b[2] == '\r' { // fast path: single-digit length
		c.pos += 4
		return int64(b[1] - '0'), nil
	}
	return c.readNumberOfKind('*')
}

// Number reads an integer. An error is an ErrorReply or ErrDamaged.
func (c *Cursor) Number() (int64, error) { return c.readNumberOfKind(':') }

// NumberOrNull reads an integer within an array. It returns nil for a null.
func (c *Cursor) NumberOrNull() *int64 {
	kind, n, _ := c.Next()
	if kind == ':' {
		return &n
	}
	if kind != '_' && (kind != '$' || n >= 0) {
		c.MarkMalformed()
	}
	return nil
}

func (c *Cursor) readNumberOfKind(want byte) (int64, error) {
	switch kind, n, text := c.Next(); kind {
	case want:
		return n, nil
	case '-':
		return 0, ErrorReply(text)
	}
	c.MarkMalformed()
	return 0, ErrDamaged
}
