package lua

import (
	"github.com/stint-dev/stint/server/internal/lua/internal/interp"
	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// matcher matches Lua patterns against a string. Matching is charged to the script's step budget, which bounds
// catastrophic backtracking.
type matcher struct {
	m        *interp.Machine
	text     []byte
	pattern  []byte
	level    int // captures so far, finished or not
	depth    int
	captures [maxCaptures]capture
}

type capture struct{ from, size int }

const maxCaptures = 32

// Special values of capture.size, for an unclosed capture and for the position capture "()".
const (
	captureOpen     = -1
	capturePosition = -2
)

func (p *matcher) fail(message string) { p.m.Fail(p.m.At, "%s", message) }

// match matches p.pattern[at:] against p.text[s:]. It returns the offset where the match ends, or -1.
func (p *matcher) match(s, at int) int {
	p.depth++
	if p.depth > interp.MaxNested {
		p.fail("pattern too complex")
	}
	defer func() { p.depth-- }()
	for at < len(p.pattern) {
		p.m.Work(1)
		switch c := p.pattern[at]; {
		case c == '(':
			if at+1 < len(p.pattern) && p.pattern[at+1] == ')' {
				return p.openCapture(s, at+2, capturePosition)
			}
			return p.openCapture(s, at+1, captureOpen)
		case c == ')':
			return p.closeCapture(s, at+1)
		case c == '$' && at+1 == len(p.pattern):
			if s == len(p.text) {
				return s
			}
			return -1
		case c == '%' && at+1 < len(p.pattern) && p.pattern[at+1] == 'b':
			s = p.matchBalanced(s, at+2)
			if s < 0 {
				return -1
			}
			at += 4
			continue
		case c == '%' && at+1 < len(p.pattern) && p.pattern[at+1] == 'f':
			at += 2
			if at >= len(p.pattern) || p.pattern[at] != '[' {
				p.fail("missing '[' after '%f' in pattern")
			}
			end := p.itemEnd(at)
			before, here := byte(0), byte(0)
			if s > 0 {
				before = p.text[s-1]
			}
			if s < len(p.text) {
				here = p.text[s]
			}
			if p.inSet(before, at, end-1) || !p.inSet(here, at, end-1) {
				return -1
			}
			at = end
			continue
		case c == '%' && at+1 < len(p.pattern) && syntax.IsDigit(p.pattern[at+1]):
			n := p.backReference(p.pattern[at+1])
			p.m.Work(n.size >> 3)
			if len(p.text)-s < n.size || string(p.text[n.from:n.from+n.size]) != string(p.text[s:s+n.size]) {
				return -1
			}
			s += n.size
			at += 2
			continue
		}
		end := p.itemEnd(at)
		repeat := byte(0)
		if end < len(p.pattern) {
			repeat = p.pattern[end]
		}
		switch repeat {
		case '?':
			if s < len(p.text) && p.matchesByte(s, at, end) {
				if r := p.match(s+1, end+1); r >= 0 {
					return r
				}
			}
			at = end + 1
		case '*':
			return p.matchGreedy(s, at, end)
		case '+':
			if s < len(p.text) && p.matchesByte(s, at, end) {
				return p.matchGreedy(s+1, at, end)
			}
			return -1
		case '-':
			for {
				if r := p.match(s, end+1); r >= 0 {
					return r
				}
				if s >= len(p.text) || !p.matchesByte(s, at, end) {
					return -1
				}
				s++
			}
		default:
			if s >= len(p.text) || !p.matchesByte(s, at, end) {
				return -1
			}
			s++
			at = end
		}
	}
	return s
}

// matchGreedy repeats the item p.pattern[at:end] as often as possible, then backtracks until the rest of the
// pattern matches.
func (p *matcher) matchGreedy(s, at, end int) int {
	n := 0
	for s+n < len(p.text) && p.matchesByte(s+n, at, end) {
		n++
	}
	p.m.Work(n)
	for ; n >= 0; n-- {
		if r := p.match(s+n, end+1); r >= 0 {
			return r
		}
	}
	return -1
}

func (p *matcher) openCapture(s, at, size int) int {
	if p.level == maxCaptures {
		p.fail("too many captures")
	}
	p.captures[p.level] = capture{s, size}
	p.level++
	r := p.match(s, at)
	if r < 0 {
		p.level--
	}
	return r
}

func (p *matcher) closeCapture(s, at int) int {
	i := p.level - 1
	for i >= 0 && p.captures[i].size != captureOpen {
		i--
	}
	if i < 0 {
		p.fail("invalid pattern capture")
	}
	p.captures[i].size = s - p.captures[i].from
	r := p.match(s, at)
	if r < 0 {
		p.captures[i].size = captureOpen
	}
	return r
}

// backReference returns the closed capture that a back-reference (%1 to %9) refers to.
func (p *matcher) backReference(digit byte) capture {
	i := int(digit) - '1'
	if i < 0 || i >= p.level || p.captures[i].size == captureOpen {
		p.fail("invalid capture index")
	}
	c := p.captures[i]
	c.size = max(c.size, 0)
	return c
}

// matchBalanced matches %bxy: from an x to the matching y.
func (p *matcher) matchBalanced(s, at int) int {
	if at+1 >= len(p.pattern) {
		p.fail("unbalanced pattern")
	}
	open, end := p.pattern[at], p.pattern[at+1]
	if s >= len(p.text) || p.text[s] != open {
		return -1
	}
	depth := 1
	for i := s + 1; i < len(p.text); i++ {
		p.m.Work(1)
		switch p.text[i] {
		case end:
			depth--
			if depth == 0 {
				return i + 1
			}
		case open:
			depth++
		}
	}
	return -1
}

// itemEnd returns the end offset of the item that starts at p.pattern[at]. An item is a byte, a class or a set.
func (p *matcher) itemEnd(at int) int {
	c := p.pattern[at]
	at++
	if c == '%' {
		if at >= len(p.pattern) {
			p.fail("malformed pattern (ends with '%')")
		}
		return at + 1
	}
	if c != '[' {
		return at
	}
	if at < len(p.pattern) && p.pattern[at] == '^' {
		at++
	}
	for first := true; first || at >= len(p.pattern) || p.pattern[at] != ']'; first = false {
		if at >= len(p.pattern) {
			p.fail("malformed pattern (missing ']')")
		}
		c = p.pattern[at]
		if c == '%' && at+1 < len(p.pattern) {
			at++
		}
		at++
	}
	return at + 1
}

// matchesByte reports whether p.text[s] matches the item p.pattern[at:end].
func (p *matcher) matchesByte(s, at, end int) bool {
	c := p.text[s]
	switch p.pattern[at] {
	case '.':
		return true
	case '%':
		return inClass(c, p.pattern[at+1])
	case '[':
		return p.inSet(c, at, end-1)
	}
	return p.pattern[at] == c
}

// inSet reports whether c is in the character set whose brackets are p.pattern[at] and p.pattern[end].
func (p *matcher) inSet(c byte, at, end int) bool {
	p.m.Work((end - at) >> 3)
	in := true
	at++
	if p.pattern[at] == '^' {
		in = false
		at++
	}
	for ; at < end; at++ {
		switch {
		case p.pattern[at] == '%' && at+1 < end:
			at++
			if inClass(c, p.pattern[at]) {
				return in
			}
		case at+2 < end && p.pattern[at+1] == '-':
			if p.pattern[at] <= c && c <= p.pattern[at+2] {
				return in
			}
			at += 2
		case p.pattern[at] == c:
			return in
		}
	}
	return !in
}

// inClass reports whether c is in a character class such as %a. An upper-case class, such as %A, is the complement.
func inClass(c, class byte) bool {
	letter := (c|0x20)-'a' < 26
	in := false
	switch class | 0x20 {
	case 'a':
		in = letter
	case 'c':
		in = c < ' ' || c == 127
	case 'd':
		in = syntax.IsDigit(c)
	case 'l':
		in = c-'a' < 26
	case 'p':
		in = c > ' ' && c < 127 && !letter && !syntax.IsDigit(c)
	case 's':
		in = c == ' ' || c-'\t' < 5
	case 'u':
		in = c-'A' < 26
	case 'w':
		in = letter || syntax.IsDigit(c)
	case 'x':
		in = syntax.IsHex(c)
	case 'z':
		in = c == 0
	default:
		return class == c
	}
	return in != (class-'A' < 26)
}

// captureValue returns capture i as a Lua value. If the pattern has no captures, capture 0 is the whole match,
// p.text[s:end].
func (p *matcher) captureValue(i, s, end int) interp.Value {
	if i >= p.level {
		if i > 0 {
			p.fail("invalid capture index")
		}
		return p.m.NewString(p.text[s:end])
	}
	c := p.captures[i]
	switch c.size {
	case captureOpen:
		p.fail("unfinished capture")
	case capturePosition:
		return interp.Number(float64(c.from + 1))
	}
	return p.m.NewString(p.text[c.from : c.from+c.size])
}

// pushCaptures pushes all captures. If there are none and whole is set, it pushes the whole match.
func (p *matcher) pushCaptures(s, end int, whole bool) {
	n := p.level
	if n == 0 && whole {
		n = 1
	}
	for i := range n {
		v := p.captureValue(i, s, end)
		p.m.Stack = append(p.m.Stack, v)
	}
}
