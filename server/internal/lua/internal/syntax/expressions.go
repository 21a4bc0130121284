package syntax

// parsePrimaryExpr reads a name or an expression in parentheses.
func (p *parser) parsePrimaryExpr() any {
	line := p.line
	switch p.token {
	case '(':
		p.nextToken()
		e := p.parseExpr()
		p.expectClosing(')', '(', line)
		switch e.(type) {
		case CallExpr, DotsExpr:
			return ParenExpr{e}
		case LocalExpr, UpExpr, GlobalExpr, IndexExpr:
			return ParenExpr{e} // a variable in parentheses cannot be assigned to
		}
		return e
	case tokenName:
		return p.resolveVariable(p.expectName(), line)
	}
	p.fail("unexpected symbol", p.tokenText())
	return nil
}

// parseSuffixedExpr parses a primary expression and the field accesses, indexes and calls that follow it.
func (p *parser) parseSuffixedExpr() any {
	p.enterNesting()
	defer p.leaveNesting()
	e := p.parsePrimaryExpr()
	for {
		line := p.line
		switch p.token {
		case '.':
			p.nextToken()
			name := p.expectName()
			e = IndexExpr{e, name, p.lastLine}
		case '[':
			p.nextToken()
			key := p.parseExpr()
			p.expect(']')
			e = IndexExpr{e, key, p.lastLine}
		case ':':
			p.nextToken()
			name := p.expectName()
			nameLine, line := p.lastLine, p.line
			// Reject a line break before the "(" of a method call. Lua rejects it in plain function calls too, but
			// stint does not, because stored scripts may contain such calls.
			if p.token == '(' && line != nameLine {
				p.fail("ambiguous syntax (function call x new statement)", p.tokenText())
			}
			e = CallExpr{e, name, nameLine, p.parseCallArgs(line), line}
		case '(', tokenString, '{':
			e = CallExpr{e, "", 0, p.parseCallArgs(line), line}
		default:
			return e
		}
	}
}

// parseCallArgs parses the arguments of a call that began at the given line.
func (p *parser) parseCallArgs(line int) []any {
	switch p.token {
	case tokenString:
		s := p.name
		p.nextToken()
		return []any{s}
	case '{':
		return []any{p.parseTableConstructor()}
	case '(':
		p.nextToken()
		if p.accept(')') {
			return nil
		}
		list := p.parseExprList()
		p.expectClosing(')', '(', line)
		return list
	}
	p.fail("function arguments expected", p.tokenText())
	return nil
}

func (p *parser) parseTableConstructor() any {
	var t TableExpr
	line := p.line
	p.expect('{')
	for p.token != '}' {
		var key any
		switch {
		case p.token == '[':
			p.nextToken()
			key = p.parseExpr()
			p.expect(']')
			p.expect('=')
		case p.token == tokenName && p.isFollowedByEquals():
			key = p.expectName()
			p.nextToken()
		}
		v := p.parseExpr()
		if key == nil {
			t.Items = append(t.Items, v)
		}
		t.Keys, t.Vals, t.Lines = append(t.Keys, key), append(t.Vals, v), append(t.Lines, p.lastLine)
		if !p.accept(',') && !p.accept(';') {
			break
		}
	}
	p.expectClosing('}', '{', line)
	return t
}

// isFollowedByEquals reports whether the token after the current one is "=".
func (p *parser) isFollowedByEquals() bool {
	ahead := p.lexer
	ahead.nextToken()
	return ahead.token == '='
}

// operatorPrecedence returns how tightly a binary operator binds to its left and right operands. Both are 0 if t is
// not a binary operator.
func operatorPrecedence(t Token) (left, right int) {
	switch t {
	case TokenOr:
		return 1, 1
	case TokenAnd:
		return 2, 2
	case '<', '>', TokenLessEqual, TokenGreaterEqual, TokenNotEqual, TokenEqual:
		return 3, 3
	case TokenConcat:
		return 5, 4 // right-associative
	case '+', '-':
		return 6, 6
	case '*', '/', '%':
		return 7, 7
	case '^':
		return 10, 9 // right-associative
	}
	return 0, 0
}

// unaryPrecedence makes unary operators bind more tightly than every binary operator except ^.
const unaryPrecedence = 8

func (p *parser) parseExpr() any { return p.parseBinaryExpr(0) }

// parseBinaryExpr reads an expression whose operators bind more tightly than limit.
func (p *parser) parseBinaryExpr(limit int) any {
	p.enterNesting()
	defer p.leaveNesting()
	var a any
	switch op := p.token; op {
	case TokenNot, '-', '#':
		p.nextToken()
		of := p.parseBinaryExpr(unaryPrecedence)
		if f, ok := of.(float64); ok && op == '-' {
			a = -f
		} else {
			a = UnaryExpr{op, of, p.lastLine}
		}
	default:
		a = p.parseSimpleExpr()
	}
	for {
		op := p.token
		left, right := operatorPrecedence(op)
		if left <= limit {
			return a
		}
		p.nextToken()
		b := p.parseBinaryExpr(right)
		a = BinaryExpr{op, a, b, p.lastLine} // errors report the line where the expression ends
	}
}

func (p *parser) parseSimpleExpr() any {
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
			p.fail("cannot use '...' outside a vararg function", p.tokenText())
		}
		p.scope.usesDots = true
		e = DotsExpr{}
	case '{':
		return p.parseTableConstructor()
	case tokenFunction:
		line := p.line
		p.nextToken()
		return p.parseFunctionBody(false, line)
	default:
		return p.parseSuffixedExpr()
	}
	p.nextToken()
	return e
}
