package syntax

// primary reads a name or an expression in parentheses.
func (p *parser) primary() any {
	line := p.line
	switch p.token {
	case '(':
		p.next()
		e := p.expression()
		p.close(')', '(', line)
		switch e.(type) {
		case CallExpr, DotsExpr:
			return ParenExpr{e}
		case LocalExpr, UpExpr, GlobalExpr, IndexExpr:
			return ParenExpr{e} // it cannot be assigned to
		}
		return e
	case tokenName:
		return p.variable(p.nameToken(), line)
	}
	p.fail("unexpected symbol", p.near())
	return nil
}

// suffixed reads a primary expression and what is called or looked up in it.
func (p *parser) suffixed() any {
	p.enter()
	defer p.leave()
	e := p.primary()
	for {
		line := p.line
		switch p.token {
		case '.':
			p.next()
			name := p.nameToken()
			e = IndexExpr{e, name, p.last}
		case '[':
			p.next()
			key := p.expression()
			p.expect(']')
			e = IndexExpr{e, key, p.last}
		case ':':
			p.next()
			name := p.nameToken()
			nameLine, line := p.last, p.line
			if p.token == '(' && line != nameLine { // Lua also refuses that after a function, but stored scripts may have it
				p.fail("ambiguous syntax (function call x new statement)", p.near())
			}
			e = CallExpr{e, name, nameLine, p.arguments(line), line}
		case '(', tokenString, '{':
			e = CallExpr{e, "", 0, p.arguments(line), line}
		default:
			return e
		}
	}
}

// arguments reads those of a call that began at a line.
func (p *parser) arguments(line int) []any {
	switch p.token {
	case tokenString:
		s := p.name
		p.next()
		return []any{s}
	case '{':
		return []any{p.table()}
	case '(':
		p.next()
		if p.accept(')') {
			return nil
		}
		list := p.expressions()
		p.close(')', '(', line)
		return list
	}
	p.fail("function arguments expected", p.near())
	return nil
}

func (p *parser) table() any {
	var t TableExpr
	line := p.line
	p.expect('{')
	for p.token != '}' {
		var key any
		switch {
		case p.token == '[':
			p.next()
			key = p.expression()
			p.expect(']')
			p.expect('=')
		case p.token == tokenName && p.nameAndEquals():
			key = p.nameToken()
			p.next()
		}
		v := p.expression()
		if key == nil {
			t.Items = append(t.Items, v)
		}
		t.Keys, t.Vals, t.Lines = append(t.Keys, key), append(t.Vals, v), append(t.Lines, p.last)
		if !p.accept(',') && !p.accept(';') {
			break
		}
	}
	p.close('}', '{', line)
	return t
}

// nameAndEquals says whether the name at hand is followed by =.
func (p *parser) nameAndEquals() bool {
	ahead := p.lexer
	ahead.next()
	return ahead.token == '='
}

// priority is how tightly an operator binds to the left and to the right; 0 for what is
// none.
func priority(t Token) (left, right int) {
	switch t {
	case TokenOr:
		return 1, 1
	case TokenAnd:
		return 2, 2
	case '<', '>', TokenLessEqual, TokenGreaterEqual, TokenNotEqual, TokenEqual:
		return 3, 3
	case TokenConcat:
		return 5, 4 // from the right
	case '+', '-':
		return 6, 6
	case '*', '/', '%':
		return 7, 7
	case '^':
		return 10, 9 // from the right
	}
	return 0, 0
}

// unaryPriority is above that of all operators but ^.
const unaryPriority = 8

func (p *parser) expression() any { return p.binary(0) }

// binary reads an expression whose operators bind more tightly than limit.
func (p *parser) binary(limit int) any {
	p.enter()
	defer p.leave()
	var a any
	switch op := p.token; op {
	case TokenNot, '-', '#':
		p.next()
		of := p.binary(unaryPriority)
		if f, ok := of.(float64); ok && op == '-' {
			a = -f
		} else {
			a = UnaryExpr{op, of, p.last}
		}
	default:
		a = p.simple()
	}
	for {
		op := p.token
		left, right := priority(op)
		if left <= limit {
			return a
		}
		p.next()
		b := p.binary(right)
		a = BinaryExpr{op, a, b, p.last} // errors name the line where it ends
	}
}

func (p *parser) simple() any {
	var e any
	switch p.token {
	case tokenNumber:
		e = p.num
	case tokenString:
		e = p.name
	case tokenNil:
		e = NilExpr{}
	case tokenTrue:
		e = true
	case tokenFalse:
		e = false
	case tokenDots:
		if !p.scope.varargs {
			p.fail("cannot use '...' outside a vararg function", p.near())
		}
		p.scope.usesDots = true
		e = DotsExpr{}
	case '{':
		return p.table()
	case tokenFunction:
		line := p.line
		p.next()
		return p.function(false, line)
	default:
		return p.suffixed()
	}
	p.next()
	return e
}
