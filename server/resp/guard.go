package resp

import (
	"bytes"
	"strconv"

	"github.com/stint-dev/stint/engine/policy"
)

// Limits bounds the size of one command. All fields must be at least 1.
type Limits struct {
	MaxArguments int // arguments of a command, its name included
	MaxArgument  int // bytes of one argument
	MaxCommand   int // bytes of a whole command as sent, its lengths and line ends included
	MaxInline    int // bytes of a command typed as one line, its line end not counted

	// Limits before authentication. They are enough for AUTH and HELLO, but keep the client's memory use small.
	// MaxCommand and MaxInline apply unchanged.
	MaxArgumentsBefore int
	MaxArgumentBefore  int // bytes of one argument before authentication
}

// DefaultLimits returns the server's default limits. MaxArgument equals the size limit of a Raft log entry.
// MaxCommand, 32 MiB, is many times the largest command of a real client, yet a few such commands do no harm.
// MaxInline is small, because inline commands are typed by hand and may arrive before authentication.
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

// Verdict is the result of Guard.Next.
type Verdict uint8

const (
	More     Verdict = iota // incomplete command: call Next again with more bytes
	Complete                // a whole command, which the parser may read
	Empty                   // empty command: skip it without a reply
	Bad                     // invalid RESP, or over a limit: close the connection
)

// ProtocolError describes invalid client input. It uses Redis's message where Redis has one.
type ProtocolError struct {
	reason string
	cause  DisconnectCause
}

// Cause classifies the error. Unlike Redis's messages, it distinguishes an exceeded limit from malformed input.
func (e *ProtocolError) Cause() DisconnectCause { return e.cause }

// Error returns one line without line breaks, to be sent after "ERR ".
func (e *ProtocolError) Error() string { return "Protocol error: " + e.reason }

// These errors have fixed messages, so they are shared, and rejecting input does not allocate.
var (
	errMultibulk = &ProtocolError{"invalid multibulk length", CauseProtocol}
	errBulk      = &ProtocolError{"invalid bulk length", CauseProtocol}
	errArgs      = &ProtocolError{"invalid multibulk length", CauseArgumentCount}
	errArg       = &ProtocolError{"invalid bulk length", CauseArgument}
	errNoCRLF    = &ProtocolError{"bulk string does not end with CRLF at its declared length", CauseProtocol}
	errInline    = &ProtocolError{"too big inline request", CauseInline}
	errArgsAuth  = &ProtocolError{"unauthenticated multibulk length", CauseUnauthenticated}
	errArgAuth   = &ProtocolError{"unauthenticated bulk length", CauseUnauthenticated}
	errDollar    = &ProtocolError{"expected '*' or a command's name, got '$'", CauseProtocol}
	errQuotes    = &ProtocolError{"unbalanced quotes in request", CauseProtocol}
)

// ErrTLS means that a client has started with a TLS handshake. The transport also reports this to the operator,
// because the error that the client sees is unhelpful.
var ErrTLS = &ProtocolError{"this is a TLS handshake, and the port speaks the Redis protocol without TLS", CauseTLSOnPlainPort}

// tlsHandshake is the first byte of a TLS connection. No command begins with it.
const tlsHandshake = 0x16

// Guard finds command boundaries, and validates every length in a command before the parser reads it. The parser
// trusts lengths, so a few invalid bytes could make it panic.
//
// Guard scans incrementally: however a command is fragmented, each byte of an argument or inline command is read
// once. Only the digits of a length, at most 20, are read again if they were split across reads.
type Guard struct {
	pos  int // bytes of the current command validated so far
	args int // number of arguments in the current command
	left int // arguments that are still missing; 0 before the first line is complete
	size int // length of the next argument, or -1 while it is unknown
}

// Next validates the command at the start of b, which may be followed by more data. authenticated selects the
// limits that apply.
//
// For Complete and Empty, n is the command's length, and the next call starts a new command. For More, call Next
// again once more bytes have been appended to b. For Bad, err gives the reason, and the Guard must not be used
// again.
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
			// The parser would mistake a leading '$' for another database's protocol.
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
				return 0, Bad, &ProtocolError{"expected '$', got " + policy.Quote(b[g.pos:g.pos+1]), CauseProtocol}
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
		// All lengths were validated above, so this arithmetic cannot overflow.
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

// maxShort is the maximum argument count, and the maximum argument length, that Short accepts.
const maxShort = 99

// Short is a fast path that validates and parses a command in one pass, for an authenticated client. It accepts a
// complete, valid command whose count and lengths have one or two digits, as nearly all do. It returns the
// arguments and the command's length. The slice room is the backing array for args. For other input, or if room is
// too small, n is 0 and the caller must use Next.
func (g *Guard) Short(room [][]byte, b []byte, l *Limits) (args [][]byte, n int) {
	if g.pos > 0 || l.MaxArgument < maxShort { // once Next has started on a command, do not rescan it for every fragment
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

// parseShortLength parses a line that consists of prefix and a number from 1 to maxShort. It returns the number and
// the line's length, or zeros if b does not begin with such a line or is shorter than 5 bytes.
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

// Args returns the argument count of the last command for which Next returned Complete. It is 0 for an inline
// command, which must be split with AppendWords.
func (g *Guard) Args() int { return g.args }

// scanArrayHeader validates the first line of a command: '*' and the argument count. It returns Complete if the
// whole line has arrived and the count is positive.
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

// scanNegativeArrayHeader handles a negative argument count. As in Redis, the command is skipped, so the parser
// never sees it.
func (g *Guard) scanNegativeArrayHeader(b []byte) (Verdict, *ProtocolError) {
	if len(b) > 2 && b[2] == '0' {
		return Bad, errMultibulk
	}
	const maxCount = 1<<31 - 1 // arbitrary; it only bounds the length of the line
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

// scanInlineCommand finds the end of an inline command. It returns Empty for an empty line. A line of only
// whitespace is left to AppendWords.
func (g *Guard) scanInlineCommand(b []byte, l *Limits) (int, Verdict, *ProtocolError) {
	at := bytes.IndexByte(b[g.pos:], '\n')
	if at < 0 {
		// The limit excludes the line ending, whose '\r' may have arrived without the '\n'.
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

// finishCommand returns the command's length and resets the Guard for the next command. For More and Bad, it does
// nothing and returns 0.
func (g *Guard) finishCommand(v Verdict) int {
	if v == More || v == Bad {
		return 0
	}
	n := g.pos
	g.pos, g.left, g.size = 0, 0, -1
	return n
}

// tooLarge is the Verdict that parseLength returns for a number above its limit.
const tooLarge = Bad + 1

// parseLength parses the decimal number from b[i] to the end of the line, and returns it with the offset of the
// next line. As in Redis, signs, blanks and leading zeros are invalid. It fails at the first invalid byte, so the
// result does not depend on how the input is fragmented. A number above max fails early too, which bounds the
// digits that a retry rescans. max must be at least 1.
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

func commandTooLongError(l *Limits) *ProtocolError {
	return &ProtocolError{"command exceeds the size limit of " + strconv.Itoa(l.MaxCommand) + " bytes", CauseCommand}
}
