package resp

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/disconnect"
)

// Limits limits what one command may ask for. All numbers are at least 1.
type Limits struct {
	MaxArguments int // arguments of a command, its name included
	MaxArgument  int // bytes of one argument
	MaxCommand   int // bytes of a whole command as sent, its lengths and line ends included
	MaxInline    int // bytes of a command typed as one line, its line end not counted

	// Limits for a client that has not authenticated itself: enough for AUTH and HELLO, too little to occupy
	// memory. MaxCommand and MaxInline stay the same.
	MaxArgumentsBefore int
	MaxArgumentBefore  int // bytes
}

// DefaultLimits returns the limits of a server without settings. An argument may have as much as a cluster writes at
// a time. A whole command may have 32 MiB: many times the largest command of a real client, and little enough that a
// few of them do no harm. Lines are short, because people type them, and they may come before authentication.
func DefaultLimits() Limits {
	return Limits{
		MaxArguments:       1 << 20,
		MaxArgument:        4 << 20,
		MaxCommand:         32 << 20,
		MaxInline:          4 << 10,
		MaxArgumentsBefore: 10,
		MaxArgumentBefore:  16 << 10,
	}
}

// Verdict is the Guard's judgement of the bytes it was shown.
type Verdict uint8

const (
	More     Verdict = iota // the command is not complete: show it again with more bytes
	Complete                // a whole command, which the parser may read
	Empty                   // a whole command without a name: skip it without an answer
	Bad                     // not the protocol, or over a limit: close the connection
)

// ProtocolError says why bytes are not a command, in the words of Redis if it has any.
type ProtocolError struct {
	reason string
	cause  disconnect.Cause
}

// Cause tells a bound that is exceeded from invalid input, which the words of Redis do not.
func (e *ProtocolError) Cause() disconnect.Cause { return e.cause }

// Error returns one line without line breaks, to be sent after "ERR ".
func (e *ProtocolError) Error() string { return "Protocol error: " + e.reason }

// These have no details, so they are shared, and refusing costs nothing.
var (
	errMultibulk = &ProtocolError{"invalid multibulk length", disconnect.Protocol}
	errBulk      = &ProtocolError{"invalid bulk length", disconnect.Protocol}
	errArgs      = &ProtocolError{"invalid multibulk length", disconnect.ArgumentCount}
	errArg       = &ProtocolError{"invalid bulk length", disconnect.Argument}
	errNoCRLF    = &ProtocolError{"an argument is longer than its length says", disconnect.Protocol}
	errInline    = &ProtocolError{"too big inline request", disconnect.Inline}
	errArgsAuth  = &ProtocolError{"unauthenticated multibulk length", disconnect.Unauthenticated}
	errArgAuth   = &ProtocolError{"unauthenticated bulk length", disconnect.Unauthenticated}
	errDollar    = &ProtocolError{"expected '*' or a command's name, got '$'", disconnect.Protocol}
	errQuotes    = &ProtocolError{"unbalanced quotes in request", disconnect.Protocol}
)

// ErrTLS means that a client has started with a TLS handshake. The transport also tells the operator, because
// the client's own error hardly says what is wrong.
var ErrTLS = &ProtocolError{"this is a TLS handshake, and the port speaks the Redis protocol without TLS", disconnect.TLSOnPlainPort}

// tlsHandshake is the first byte of a TLS connection. No command begins with it.
const tlsHandshake = 0x16

// Guard finds where commands end, and checks every length in them before the parser reads a byte. The
// parser trusts lengths, so a few bytes could make it panic.
//
// It remembers where it stopped. However small the pieces of a command are, each byte of an argument or a
// line is read once. (The digits of a length, at most 20, are read again if they were cut.)
type Guard struct {
	pos  int // bytes of the command that are checked
	args int // arguments of the command
	left int // arguments that are still missing; 0 before the first line is complete
	size int // length of the next argument, or -1 while it is unknown
}

// Next looks at b, which begins with a command and may have any number of bytes after it. After Complete and
// Empty, n is the length of the command, and the next call is about the next command. After More, call it
// again with the same bytes and some more. After Bad, the Guard must not be used again, and err says why.
// authenticated says which limits apply.
func (g *Guard) Next(b []byte, l *Limits, authenticated bool) (n int, v Verdict, err *ProtocolError) {
	if g.left == 0 {
		if len(b) == 0 {
			return 0, More, nil
		}
		switch b[0] {
		case '*':
			v, err = g.scanArrayHeader(b, l, authenticated)
			if v != Complete {
				return g.finishCommand(v), v, err
			}
		case '$':
			// The parser would mistake it for the protocol of another database.
			return 0, Bad, errDollar
		case tlsHandshake:
			return 0, Bad, ErrTLS
		default:
			return g.scanInlineCommand(b, l)
		}
	}
	maxArg, errLong := l.MaxArgument, errArg
	if !authenticated && l.MaxArgumentBefore < maxArg {
		maxArg, errLong = l.MaxArgumentBefore, errArgAuth
	}
	for g.left > 0 {
		if g.size < 0 {
			if g.pos == len(b) {
				return 0, More, nil
			}
			if b[g.pos] != '$' {
				return 0, Bad, &ProtocolError{"expected '$', got " + policy.Quote(b[g.pos:g.pos+1]), disconnect.Protocol}
			}
			size, end, v := parseLength(b, g.pos+1, maxArg)
			switch {
			case v == More:
				return 0, More, nil
			case v == tooLarge:
				return 0, Bad, errLong
			case v == Bad:
				return 0, Bad, errBulk
			case end+size+2 > l.MaxCommand:
				return 0, Bad, commandTooLongError(l)
			}
			g.pos, g.size = end, size
		}
		// Differences of lengths that were checked, so nothing can overflow.
		rest := b[g.pos:]
		if (len(rest) > g.size && rest[g.size] != '\r') || (len(rest) > g.size+1 && rest[g.size+1] != '\n') {
			return 0, Bad, errNoCRLF
		}
		if len(rest) < g.size+2 {
			return 0, More, nil
		}
		g.pos += g.size + 2
		g.size = -1
		g.left--
	}
	return g.finishCommand(Complete), Complete, nil
}

// maxShort is the most arguments, and the length of the longest one, that Short accepts.
const maxShort = 99

// Short is the fast path of Next and the parser together, for an authenticated client. It accepts a whole, valid
// command whose numbers have one or two digits, which is nearly every command, and returns its length. Its arguments
// are written to room. For anything else, or if they exceed the capacity of room, n is 0, and Next judges the command.
func (g *Guard) Short(room [][]byte, b []byte, l *Limits) (args [][]byte, n int) {
	if g.pos > 0 || l.MaxArgument < maxShort { // Next has begun, so a command that trickles in is not read again and again
		return nil, 0
	}
	b = b[:min(len(b), l.MaxCommand)]
	count, at := parseShortLength(b, '*')
	if count == 0 || count > l.MaxArguments || count > cap(room) {
		return nil, 0
	}
	args = room[:count:count]
	for i := range args {
		size, head := parseShortLength(b[at:], '$')
		end := at + head + size
		if size == 0 || end+2 > len(b) || string(b[end:end+2]) != "\r\n" {
			return nil, 0
		}
		args[i], at = b[end-size:end], end+2
	}
	return args, at
}

// parseShortLength reads a line with the mark and a number from 1 to maxShort, and returns the length of the line too. n is 0
// unless b begins with such a line and goes on after it.
func parseShortLength(b []byte, prefix byte) (n, length int) {
	if len(b) < 5 || b[0] != prefix || b[1]-'1' > 8 {
		return 0, 0
	}
	if string(b[2:4]) == "\r\n" {
		return int(b[1] - '0'), 4
	}
	if b[2]-'0' > 9 || string(b[3:5]) != "\r\n" {
		return 0, 0
	}
	return int(10*(b[1]-'0') + b[2] - '0'), 5
}

// Args returns how many arguments the command has that Next last called Complete. It is 0 for a line, which
// AppendWords splits.
func (g *Guard) Args() int { return g.args }

// scanArrayHeader checks the first line of a command: '*' and the number of arguments. Complete means that the line is
// there and the number positive.
func (g *Guard) scanArrayHeader(b []byte, l *Limits, authenticated bool) (Verdict, *ProtocolError) {
	if len(b) > 1 && b[1] == '-' {
		return g.scanNegativeArrayHeader(b)
	}
	maxArgs, errMany := l.MaxArguments, errArgs
	if !authenticated && l.MaxArgumentsBefore < maxArgs {
		maxArgs, errMany = l.MaxArgumentsBefore, errArgsAuth
	}
	count, end, v := parseLength(b, 1, maxArgs)
	switch {
	case v == More:
		return More, nil
	case v == tooLarge:
		return Bad, errMany
	case v == Bad:
		return Bad, errMultibulk
	case count == 0:
		g.pos = end
		return Empty, nil
	}
	g.pos, g.args, g.left, g.size = end, count, count, -1
	return Complete, nil
}

// scanNegativeArrayHeader handles a command with -1 or fewer arguments. Like Redis, we skip it, and the parser never sees
// it.
func (g *Guard) scanNegativeArrayHeader(b []byte) (Verdict, *ProtocolError) {
	if len(b) > 2 && b[2] == '0' {
		return Bad, errMultibulk
	}
	const maxCount = 1<<31 - 1 // any limit keeps the line short
	_, end, v := parseLength(b, 2, maxCount)
	switch v {
	case More:
		return More, nil
	case Complete:
		g.pos = end
		return Empty, nil
	}
	return Bad, errMultibulk
}

// scanInlineCommand finds the end of a command typed as one line. An empty line is Empty. AppendWords handles a line of
// blanks.
func (g *Guard) scanInlineCommand(b []byte, l *Limits) (int, Verdict, *ProtocolError) {
	at := bytes.IndexByte(b[g.pos:], '\n')
	if at < 0 {
		// The line may end with two bytes, and the first may already be here.
		if len(b) > l.MaxInline+1 || (len(b) == l.MaxInline+1 && b[l.MaxInline] != '\r') {
			return 0, Bad, errInline
		}
		g.pos = len(b)
		return 0, More, nil
	}
	end := g.pos + at
	text := trimLineEnd(b[:end+1])
	switch {
	case len(text) > l.MaxInline:
		return 0, Bad, errInline
	case isHTTP(text):
		return 0, Bad, ErrHTTP
	}
	g.pos, g.args = end+1, 0
	if len(text) == 0 {
		return g.finishCommand(Empty), Empty, nil
	}
	return g.finishCommand(Complete), Complete, nil
}

// finishCommand returns the length of the command and prepares the Guard for the next one, unless the verdict leaves
// it in the middle of this one.
func (g *Guard) finishCommand(v Verdict) int {
	if v == More || v == Bad {
		return 0
	}
	n := g.pos
	g.pos, g.left, g.size = 0, 0, -1
	return n
}

// tooLarge is the verdict of number if the digits exceed the limit.
const tooLarge = Bad + 1

// parseLength reads decimal digits from b[i:] up to the end of the line. It returns the number and where the next
// line begins. As in Redis, signs, blanks and leading zeros are not allowed. It fails at the first wrong
// byte, so the answer does not depend on how the bytes arrive, and it never reads more digits again than max
// has, which is at least 1.
func parseLength(b []byte, i, max int) (n, end int, v Verdict) {
	start := i
	for ; i < len(b); i++ {
		c := b[i]
		if c == '\r' {
			break
		}
		if c < '0' || c > '9' || (i > start && n == 0) {
			return 0, 0, Bad
		}
		d := int(c - '0')
		if n > (max-d)/10 || d > max {
			return 0, 0, tooLarge
		}
		n = n*10 + d
	}
	switch {
	case i == len(b):
		return 0, 0, More
	case i == start:
		return 0, 0, Bad
	case i+1 == len(b):
		return 0, 0, More
	case b[i+1] != '\n':
		return 0, 0, Bad
	}
	return n, i + 2, Complete
}

// commandTooLongError is the error if a whole command exceeds its limit.
func commandTooLongError(l *Limits) *ProtocolError {
	return &ProtocolError{"a command of more than " + strconv.Itoa(l.MaxCommand) + " bytes", disconnect.Command}
}
