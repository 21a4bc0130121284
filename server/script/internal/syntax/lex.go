// Package syntax reads the text of scripts: numbers, tokens, and the syntax tree with every name resolved.
package syntax

import (
	"fmt"
	"math"
	"strings"
)

// Token is a word of Lua: a byte for most signs, or one of these.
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

// tokenNames are the tokens from tokenAnd on, as errors show them.
var tokenNames = [...]string{
	"and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil", "not", "or",
	"repeat", "return", "then", "true", "until", "while",
	"..", "...", "==", ">=", "<=", "~=", "<number>", "<name>", "<string>", "<eof>",
}

// keywords are the tokens that look like names.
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

// lexer cuts a text into tokens. It reports errors by a panic with a syntaxError, which the caller of the
// parser recovers.
type lexer struct {
	chunk string // the name that errors begin with
	text  string
	at    int // the next byte
	line  int
	last  int // line where the last token ended

	token Token
	from  int     // where the token begins
	name  string  // of tokenName and tokenString
	num   float64 // of tokenNumber
}

// syntaxError is the error for a text that is not Lua.
type syntaxError string

// fail ends the compilation. near is the wrong token, as written.
func (l *lexer) fail(message, near string) {
	message = fmt.Sprintf("%s:%d: %s", l.chunk, l.line, message)
	if near != "" {
		message += " near '" + near + "'"
	}
	panic(syntaxError(message))
}

// near returns the current token as written.
func (l *lexer) near() string {
	switch l.token {
	case tokenName, tokenString, tokenNumber:
		return l.text[l.from:l.at]
	}
	return l.token.String()
}

// peek returns the byte at a distance from the next one, or 0 at the end.
func (l *lexer) peek(distance int) byte {
	if l.at+distance < len(l.text) {
		return l.text[l.at+distance]
	}
	return 0
}

// next reads a token.
func (l *lexer) next() {
	l.last = l.line
	l.blanks()
	l.from = l.at
	if l.at == len(l.text) {
		l.token = tokenEOF
		return
	}
	c := l.text[l.at]
	switch {
	case isLetter(c):
		for l.at < len(l.text) && (isLetter(l.text[l.at]) || IsDigit(l.text[l.at])) {
			l.at++
		}
		l.name = l.text[l.from:l.at]
		l.token = tokenName
		if word, ok := keywords[l.name]; ok {
			l.token = word
		}
		return
	case IsDigit(c), c == '.' && IsDigit(l.peek(1)):
		l.number()
		return
	case c == '"', c == '\'':
		l.quoted(c)
		return
	case c == '[':
		switch level := l.bracket(); {
		case level >= 0:
			l.name = l.long(level, "string")
			l.token = tokenString
			return
		case l.peek(1) == '=':
			l.fail("invalid long string delimiter", l.text[l.at:l.at-level])
		}
	}
	l.at++
	l.token = Token(c)
	for _, two := range [...]Token{TokenEqual, TokenGreaterEqual, TokenLessEqual, TokenNotEqual, TokenConcat} {
		if s := two.String(); s[0] == c && l.peek(0) == s[1] {
			l.at++
			l.token = two
			if two == TokenConcat && l.peek(0) == '.' {
				l.at++
				l.token = tokenDots
			}
			return
		}
	}
}

func isLetter(c byte) bool { return (c|0x20)-'a' < 26 || c == '_' }

// blanks skips white space and comments.
func (l *lexer) blanks() {
	for l.at < len(l.text) {
		switch c := l.text[l.at]; {
		case c == '\n' || c == '\r':
			l.newline()
		case strings.IndexByte(Blanks, c) >= 0:
			l.at++
		case c == '-' && l.peek(1) == '-':
			l.at += 2
			if l.peek(0) == '[' {
				if level := l.bracket(); level >= 0 {
					l.long(level, "comment")
					continue
				}
			}
			for l.at < len(l.text) && l.text[l.at] != '\n' && l.text[l.at] != '\r' {
				l.at++
			}
		default:
			return
		}
	}
}

// newline skips a line break of one or two bytes.
func (l *lexer) newline() {
	c := l.text[l.at]
	l.at++
	if next := l.peek(0); (next == '\n' || next == '\r') && next != c {
		l.at++
	}
	l.line++
}

// bracket returns how many = are between the two brackets that begin a long text, or below 0 if none begins
// here.
func (l *lexer) bracket() int {
	level := 0
	for l.peek(1+level) == '=' {
		level++
	}
	if l.peek(1+level) != '[' {
		return -1 - level
	}
	return level
}

// long reads a text between long brackets.
func (l *lexer) long(level int, what string) string {
	l.at += level + 2
	end := "]" + strings.Repeat("=", level) + "]"
	if c := l.peek(0); l.at < len(l.text) && (c == '\n' || c == '\r') {
		l.newline() // the first line break does not count
	}
	var out strings.Builder
	for {
		switch {
		case l.at >= len(l.text):
			l.fail("unfinished long "+what, tokenEOF.String())
		case strings.HasPrefix(l.text[l.at:], end):
			l.at += len(end)
			return out.String()
		case level == 0 && strings.HasPrefix(l.text[l.at:], "[["):
			l.fail("nesting of [[...]] is deprecated", "[")
		case l.text[l.at] == '\n' || l.text[l.at] == '\r':
			l.newline()
			out.WriteByte('\n')
		default:
			out.WriteByte(l.text[l.at])
			l.at++
		}
	}
}

// quoted reads a text between quotes.
func (l *lexer) quoted(quote byte) {
	l.at++
	var out strings.Builder
	for {
		if l.at >= len(l.text) {
			l.fail("unfinished string", tokenEOF.String())
		}
		switch c := l.text[l.at]; c {
		case quote:
			l.at++
			l.token, l.name = tokenString, out.String()
			return
		case '\n', '\r':
			l.fail("unfinished string", l.text[l.from:l.at])
		case '\\':
			l.at++
			l.escape(&out)
		default:
			out.WriteByte(c)
			l.at++
		}
	}
}

// escape reads what follows a backslash.
func (l *lexer) escape(out *strings.Builder) {
	if l.at >= len(l.text) {
		return // the text ends within a string, which quoted reports
	}
	c := l.text[l.at]
	switch {
	case c == '\n' || c == '\r':
		l.newline()
		out.WriteByte('\n')
		return
	case IsDigit(c):
		n := 0
		for i := 0; i < 3 && IsDigit(l.peek(0)); i++ {
			n = n*10 + int(l.text[l.at]-'0')
			l.at++
		}
		if n > math.MaxUint8 {
			l.fail("escape sequence too large", l.text[l.from:l.at])
		}
		out.WriteByte(byte(n))
		return
	}
	l.at++
	if i := strings.IndexByte("abfnrtv", c); i >= 0 {
		c = "\a\b\f\n\r\t\v"[i]
	}
	out.WriteByte(c)
}

// number reads a number.
func (l *lexer) number() {
	for IsDigit(l.peek(0)) || l.peek(0) == '.' {
		l.at++
	}
	if l.peek(0)|0x20 == 'e' {
		l.at++
		if c := l.peek(0); c == '+' || c == '-' {
			l.at++
		}
	}
	for isLetter(l.peek(0)) || IsDigit(l.peek(0)) {
		l.at++
	}
	ok := false
	l.num, ok = ParseNumber([]byte(l.text[l.from:l.at]))
	if !ok {
		l.fail("malformed number", l.text[l.from:l.at])
	}
	l.token = tokenNumber
}
