// Package syntax is the lexer and parser for Lua scripts. It builds a syntax tree with every name resolved, and
// also parses and formats numbers.
package syntax

import (
	"fmt"
	"math"
	"strings"
)

// Token is a lexical token of Lua. A single-character token has the value of its byte; the others are the constants
// below.
type Token int

const (
	TokenAnd Token = iota + 256
	tokenBreak
	tokenDo
	tokenElse
	tokenElseif
	tokenEnd
	tokenFalse
	tokenFor
	tokenFunction
	tokenIf
	tokenIn
	tokenLocal
	tokenNil
	TokenNot
	TokenOr
	tokenRepeat
	tokenReturn
	tokenThen
	tokenTrue
	tokenUntil
	tokenWhile
	TokenConcat // ..
	tokenDots   // ...
	TokenEqual
	TokenGreaterEqual
	TokenLessEqual
	TokenNotEqual
	tokenNumber
	tokenName
	tokenString
	tokenEOF
)

// tokenNames holds the text that error messages show for each token, starting with TokenAnd.
var tokenNames = [...]string{
	"and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil", "not", "or",
	"repeat", "return", "then", "true", "until", "while",
	"..", "...", "==", ">=", "<=", "~=", "<number>", "<name>", "<string>", "<eof>",
}

// keywords maps Lua's reserved words to their tokens.
var keywords = func() map[string]Token {
	words := map[string]Token{}
	for t := TokenAnd; t <= tokenWhile; t++ {
		words[t.String()] = t
	}
	return words
}()

func (t Token) String() string {
	switch {
	case t >= TokenAnd:
		return tokenNames[t-TokenAnd]
	case t < ' ' || t == 127:
		return fmt.Sprintf("char(%d)", int(t))
	}
	return string([]byte{byte(t)})
}

// lexer splits source text into tokens. It reports an error by panicking with a syntaxError, which Parse and
// CompiledSize recover.
type lexer struct {
	chunk    string // chunk name, the prefix of error messages
	text     string
	pos      int // offset of the next unread byte
	line     int
	lastLine int // line where the last token ended

	token      Token
	tokenStart int     // offset of the current token
	name       string  // value of a tokenName or tokenString
	num        float64 // value of a tokenNumber
}

// syntaxError is the panic value for source text that is not valid Lua.
type syntaxError string

// fail aborts parsing with a syntaxError. near is the source text of the offending token.
func (l *lexer) fail(message, near string) {
	message = fmt.Sprintf("%s:%d: %s", l.chunk, l.line, message)
	if near != "" {
		message += " near '" + near + "'"
	}
	panic(syntaxError(message))
}

// tokenText returns the current token as written.
func (l *lexer) tokenText() string {
	switch l.token {
	case tokenName, tokenString, tokenNumber:
		return l.text[l.tokenStart:l.pos]
	}
	return l.token.String()
}

// peek returns the byte at offset pos+distance, or 0 past the end of the text.
func (l *lexer) peek(distance int) byte {
	if l.pos+distance < len(l.text) {
		return l.text[l.pos+distance]
	}
	return 0
}

func (l *lexer) nextToken() {
	l.lastLine = l.line
	l.skipSpaceAndComments()
	l.tokenStart = l.pos
	if l.pos == len(l.text) {
		l.token = tokenEOF
		return
	}
	c := l.text[l.pos]
	switch {
	case isLetter(c):
		for l.pos < len(l.text) && (isLetter(l.text[l.pos]) || IsDigit(l.text[l.pos])) {
			l.pos++
		}
		l.name = l.text[l.tokenStart:l.pos]
		l.token = tokenName
		if word, ok := keywords[l.name]; ok {
			l.token = word
		}
		return
	case IsDigit(c), c == '.' && IsDigit(l.peek(1)):
		l.scanNumber()
		return
	case c == '"', c == '\'':
		l.scanQuotedString(c)
		return
	case c == '[':
		switch level := l.longBracketLevel(); {
		case level >= 0:
			l.name = l.scanLongString(level, "string")
			l.token = tokenString
			return
		case l.peek(1) == '=':
			l.fail("invalid long string delimiter", l.text[l.pos:l.pos-level])
		}
	}
	l.pos++
	l.token = Token(c)
	for _, two := range [...]Token{TokenEqual, TokenGreaterEqual, TokenLessEqual, TokenNotEqual, TokenConcat} {
		if s := two.String(); s[0] == c && l.peek(0) == s[1] {
			l.pos++
			l.token = two
			if two == TokenConcat && l.peek(0) == '.' {
				l.pos++
				l.token = tokenDots
			}
			return
		}
	}
}

func isLetter(c byte) bool { return (c|0x20)-'a' < 26 || c == '_' }

func (l *lexer) skipSpaceAndComments() {
	for l.pos < len(l.text) {
		switch c := l.text[l.pos]; {
		case c == '\n' || c == '\r':
			l.skipNewline()
		case strings.IndexByte(Blanks, c) >= 0:
			l.pos++
		case c == '-' && l.peek(1) == '-':
			l.pos += 2
			if l.peek(0) == '[' {
				if level := l.longBracketLevel(); level >= 0 {
					l.scanLongString(level, "comment")
					continue
				}
			}
			for l.pos < len(l.text) && l.text[l.pos] != '\n' && l.text[l.pos] != '\r' {
				l.pos++
			}
		default:
			return
		}
	}
}

// skipNewline skips a line break of one or two bytes.
func (l *lexer) skipNewline() {
	c := l.text[l.pos]
	l.pos++
	if next := l.peek(0); (next == '\n' || next == '\r') && next != c {
		l.pos++
	}
	l.line++
}

// longBracketLevel returns the number of "=" in the opening long bracket at pos, such as 2 for [==[. The result is
// negative if no long bracket starts there.
func (l *lexer) longBracketLevel() int {
	level := 0
	for l.peek(1+level) == '=' {
		level++
	}
	if l.peek(1+level) != '[' {
		return -1 - level
	}
	return level
}

// scanLongString reads a string or comment in long brackets. kind is "string" or "comment", for the error message.
func (l *lexer) scanLongString(level int, kind string) string {
	l.pos += level + 2
	end := "]" + strings.Repeat("=", level) + "]"
	if c := l.peek(0); l.pos < len(l.text) && (c == '\n' || c == '\r') {
		l.skipNewline() // Lua drops a line break right after the opening bracket
	}
	var out strings.Builder
	for {
		switch {
		case l.pos >= len(l.text):
			l.fail("unfinished long "+kind, tokenEOF.String())
		case strings.HasPrefix(l.text[l.pos:], end):
			l.pos += len(end)
			return out.String()
		case level == 0 && strings.HasPrefix(l.text[l.pos:], "[["):
			l.fail("nesting of [[...]] is deprecated", "[")
		case l.text[l.pos] == '\n' || l.text[l.pos] == '\r':
			l.skipNewline()
			out.WriteByte('\n')
		default:
			out.WriteByte(l.text[l.pos])
			l.pos++
		}
	}
}

func (l *lexer) scanQuotedString(quote byte) {
	l.pos++
	var out strings.Builder
	for {
		if l.pos >= len(l.text) {
			l.fail("unfinished string", tokenEOF.String())
		}
		switch c := l.text[l.pos]; c {
		case quote:
			l.pos++
			l.token, l.name = tokenString, out.String()
			return
		case '\n', '\r':
			l.fail("unfinished string", l.text[l.tokenStart:l.pos])
		case '\\':
			l.pos++
			l.scanEscape(&out)
		default:
			out.WriteByte(c)
			l.pos++
		}
	}
}

// scanEscape decodes the escape sequence after a backslash into out.
func (l *lexer) scanEscape(out *strings.Builder) {
	if l.pos >= len(l.text) {
		return // scanQuotedString reports the unfinished string
	}
	c := l.text[l.pos]
	switch {
	case c == '\n' || c == '\r':
		l.skipNewline()
		out.WriteByte('\n')
		return
	case IsDigit(c):
		n := 0
		for i := 0; i < 3 && IsDigit(l.peek(0)); i++ {
			n = n*10 + int(l.text[l.pos]-'0')
			l.pos++
		}
		if n > math.MaxUint8 {
			l.fail("escape sequence too large", l.text[l.tokenStart:l.pos])
		}
		out.WriteByte(byte(n))
		return
	}
	l.pos++
	if i := strings.IndexByte("abfnrtv", c); i >= 0 {
		c = "\a\b\f\n\r\t\v"[i]
	}
	out.WriteByte(c)
}

func (l *lexer) scanNumber() {
	for IsDigit(l.peek(0)) || l.peek(0) == '.' {
		l.pos++
	}
	if l.peek(0)|0x20 == 'e' {
		l.pos++
		if c := l.peek(0); c == '+' || c == '-' {
			l.pos++
		}
	}
	for isLetter(l.peek(0)) || IsDigit(l.peek(0)) {
		l.pos++
	}
	ok := false
	l.num, ok = ParseNumber([]byte(l.text[l.tokenStart:l.pos]))
	if !ok {
		l.fail("malformed number", l.text[l.tokenStart:l.pos])
	}
	l.token = tokenNumber
}
