package syntax

import (
	"fmt"
	"slices"
)

// These limits match Lua's. maxNesting also bounds the parser's recursion.
const (
	maxNesting  = 200
	maxLocals   = 200
	maxUpvalues = 60
)

// Variable is a local variable. It is stored in a slot of the call frame, or in a cell if an inner function
// captures it. Captured is final only once the whole declaring function has been parsed.
type Variable struct {
	Name     string
	Slot     int
	Captured bool
}

// scope is the parser's state for one function.
type scope struct {
	outer    *scope
	active   []*Variable // visible locals, in slot order
	upvalues []Upvalue
	slots    int // maximum length of active so far
	loops    int // number of enclosing loops, to validate break
	varargs  bool
	usesDots bool
}

// Upvalue describes a variable that a function captures from an enclosing function.
type Upvalue struct {
	name  string
	Slot  int // if Local: the slot in the directly enclosing function
	Local bool
	Index int // if not Local: the index into the directly enclosing function's upvalues
}

// The syntax tree. An expression is one of these, or a constant: a float64, a string or a bool.
type (
	NilExpr   struct{}
	LocalExpr struct{ *Variable }
	UpExpr    struct {
		Index int
		Name  string
	}
	GlobalExpr struct {
		Name string
		Line int
	}
	DotsExpr  struct{}
	ParenExpr struct{ Of any } // truncates multiple results to one value
	IndexExpr struct {
		Of, Key any
		Line    int
	}
	CallExpr struct {
		Of         any
		Method     string // the method's name in obj:method(…); empty for a plain call
		MethodLine int
		Args       []any
		Line       int
	}
	UnaryExpr struct {
		Op   Token
		Of   any
		Line int
	}
	BinaryExpr struct {
		Op   Token
		A, B any
		Line int
	}
	TableExpr struct {
		Items []any // values of the positional fields, in order
		Keys  []any // key of every field; nil for a positional field
		Vals  []any
		Lines []int // line on which each value ends
	}
	FunctionExpr struct {
		Params   []*Variable
		Dots     bool
		Arg      *Variable // the implicit local "arg" of a vararg function (from Lua 5.0); nil for the main function
		NeedsArg bool      // whether Arg holds a table of the varargs; false if the body uses "..."
		Slots    int
		Upvalues []Upvalue
		Body     []any
		line     int
	}
)

// Statement nodes. A CallExpr can also be a statement.
type (
	LocalStat struct {
		Vars  []*Variable
		Exprs []any
	}
	AssignStat struct {
		To, Exprs []any
		Line      int // line for errors: the end of the assignment, or the start of a function statement
	}
	DoStat struct{ Body []any }
	IfStat struct {
		Conds  []any
		Bodies [][]any // one longer than Conds if there is an else branch
	}
	WhileStat struct {
		Cond any
		Body []any
	}
	RepeatStat struct {
		Body []any
		Cond any
	}
	CountStat struct {
		V              *Variable
		From, To, Step any // Step may be nil
		Body           []any
		Line           int
	}
	EachStat struct {
		Vars  []*Variable
		Exprs []any
		Body  []any
		Line  int
	}
	ReturnStat struct {
		Exprs []any
		line  int
	}
	BreakStat struct{}
)

// parser builds the syntax tree and resolves names. It reports an error by panicking with a syntaxError.
type parser struct {
	lexer
	scope *scope
	depth int
}

// Parse parses a whole script and returns its main function. chunk names the script in error messages.
func Parse(text, chunk string) (main *FunctionExpr, err error) {
	p := parser{chunk: chunk, text: text, line: 1}
	defer func() {
		if r := recover(); r != nil {
			message, ok := r.(syntaxError)
			if !ok {
				panic(r)
			}
			err = fmt.Errorf("%s", string(message))
		}
	}()
	p.scope = &scope{varargs: true}
	p.nextToken()
	main = &FunctionExpr{Dots: true}
	main.Body = p.parseBlock()
	if p.token != tokenEOF {
		p.failExpected(tokenEOF)
	}
	main.Slots = p.scope.slots
	return main, nil
}

func (p *parser) failExpected(t Token) { p.fail("'"+t.String()+"' expected", p.tokenText()) }

// accept consumes the current token if it is t, and reports whether it did.
func (p *parser) accept(t Token) bool {
	if p.token != t {
		return false
	}
	p.nextToken()
	return true
}

func (p *parser) expect(t Token) {
	if !p.accept(t) {
		p.failExpected(t)
	}
}

// expectClosing consumes the closing token of a construct whose opening token is on the given line.
func (p *parser) expectClosing(closing, opening Token, line int) {
	if p.accept(closing) {
		return
	}
	if line == p.line {
		p.failExpected(closing)
	}
	p.fail(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", closing, opening, line), p.tokenText())
}

func (p *parser) expectName() string {
	if p.token != tokenName {
		p.fail("<name> expected", p.tokenText())
	}
	name := p.name
	p.nextToken()
	return name
}

// enterNesting increments the nesting depth, and fails if it exceeds maxNesting.
func (p *parser) enterNesting() {
	p.depth++
	if p.depth > maxNesting {
		p.fail("chunk has too many syntax levels", "")
	}
}

func (p *parser) leaveNesting() { p.depth-- }

// declareLocal adds a local variable to the current scope.
func (p *parser) declareLocal(name string) *Variable {
	s := p.scope
	if len(s.active) == maxLocals {
		p.fail(fmt.Sprintf("main function has more than %d local variables", maxLocals), "")
	}
	v := &Variable{Name: name, Slot: len(s.active)}
	s.active = append(s.active, v)
	s.slots = max(s.slots, len(s.active))
	return v
}

// findLocal returns the slot of the innermost visible local with that name, or -1.
func (s *scope) findLocal(name string) int {
	for i, v := range slices.Backward(s.active) {
		if v.Name == name {
			return i
		}
	}
	return -1
}

// resolveUpvalue returns the index of name in s.upvalues, adding an entry if needed. It returns -1 if no enclosing
// function has a visible local with that name.
func (p *parser) resolveUpvalue(s *scope, name string) int {
	for i := range s.upvalues {
		if s.upvalues[i].name == name {
			return i
		}
	}
	if s.outer == nil {
		return -1
	}
	up := Upvalue{name: name}
	if i := s.outer.findLocal(name); i >= 0 {
		s.outer.active[i].Captured = true
		up.Local, up.Slot = true, i
	} else {
		up.Index = p.resolveUpvalue(s.outer, name)
		if up.Index < 0 {
			return -1
		}
	}
	if len(s.upvalues) == maxUpvalues {
		p.fail(fmt.Sprintf("function has more than %d upvalues", maxUpvalues), "")
	}
	s.upvalues = append(s.upvalues, up)
	return len(s.upvalues) - 1
}

// resolveVariable resolves a name to a local, an upvalue or a global, in that order.
func (p *parser) resolveVariable(name string, line int) any {
	if i := p.scope.findLocal(name); i >= 0 {
		return LocalExpr{p.scope.active[i]}
	}
	if i := p.resolveUpvalue(p.scope, name); i >= 0 {
		return UpExpr{i, name}
	}
	return GlobalExpr{name, line}
}

// atBlockEnd reports whether the current token ends a block.
func (p *parser) atBlockEnd() bool {
	switch p.token {
	case tokenElse, tokenElseif, tokenEnd, tokenUntil, tokenEOF:
		return true
	}
	return false
}

// parseBlock parses a block of statements. Locals declared in the block go out of scope at its end.
func (p *parser) parseBlock() []any {
	before := len(p.scope.active)
	body := p.parseStatements()
	p.scope.active = p.scope.active[:before]
	return body
}

func (p *parser) parseStatements() (body []any) {
	p.enterNesting()
	defer p.leaveNesting()
	for last := false; !last && !p.atBlockEnd(); {
		var s any
		s, last = p.parseStatement()
		body = append(body, s)
		p.accept(';')
	}
	return body
}

func (p *parser) parseLoopBody() []any {
	p.scope.loops++
	body := p.parseBlock()
	p.scope.loops--
	return body
}

// parseStatement parses one statement. last is true for return and break, which must end their block.
func (p *parser) parseStatement() (s any, last bool) {
	line := p.line
	switch p.token {
	case tokenIf:
		return p.parseIf(line), false
	case tokenWhile:
		p.nextToken()
		cond := p.parseExpr()
		p.expect(tokenDo)
		body := p.parseLoopBody()
		p.expectClosing(tokenEnd, tokenWhile, line)
		return WhileStat{cond, body}, false
	case tokenDo:
		p.nextToken()
		body := p.parseBlock()
		p.expectClosing(tokenEnd, tokenDo, line)
		return DoStat{body}, false
	case tokenFor:
		return p.parseFor(line), false
	case tokenRepeat:
		// The body's locals stay in scope for the "until" condition.
		p.nextToken()
		before := len(p.scope.active)
		p.scope.loops++
		body := p.parseStatements()
		p.scope.loops--
		p.expectClosing(tokenUntil, tokenRepeat, line)
		cond := p.parseExpr()
		p.scope.active = p.scope.active[:before]
		return RepeatStat{body, cond}, false
	case tokenFunction:
		return p.parseFunctionStatement(line), false
	case tokenLocal:
		p.nextToken()
		if p.accept(tokenFunction) {
			v := p.declareLocal(p.expectName()) // declared before its body, so that the function can recurse
			return LocalStat{[]*Variable{v}, []any{p.parseFunctionBody(false, line)}}, false
		}
		return p.parseLocal(), false
	case tokenReturn:
		p.nextToken()
		s := ReturnStat{line: line}
		if !p.atBlockEnd() && p.token != ';' {
			s.Exprs = p.parseExprList()
		}
		return s, true
	case tokenBreak:
		p.nextToken()
		if p.scope.loops == 0 {
			p.fail("no loop to break", p.tokenText())
		}
		return BreakStat{}, true
	}
	return p.parseCallOrAssignment(), false
}

func (p *parser) parseIf(line int) any {
	var s IfStat
	for {
		p.nextToken()
		s.Conds = append(s.Conds, p.parseExpr())
		p.expect(tokenThen)
		s.Bodies = append(s.Bodies, p.parseBlock())
		if p.token != tokenElseif {
			break
		}
	}
	if p.accept(tokenElse) {
		s.Bodies = append(s.Bodies, p.parseBlock())
	}
	p.expectClosing(tokenEnd, tokenIf, line)
	return s
}

func (p *parser) parseFor(line int) any {
	p.nextToken()
	names := []string{p.expectName()}
	before := len(p.scope.active)
	var s any
	switch p.token {
	case '=':
		p.nextToken()
		var c CountStat
		c.From = p.parseExpr()
		p.expect(',')
		c.To = p.parseExpr()
		if p.accept(',') {
			c.Step = p.parseExpr()
		}
		p.expect(tokenDo)
		c.Line = p.lastLine
		c.V = p.declareLocal(names[0])
		c.Body = p.parseLoopBody()
		s = c
	case ',', tokenIn:
		for p.accept(',') {
			names = append(names, p.expectName())
		}
		p.expect(tokenIn)
		e := EachStat{Line: p.line}
		e.Exprs = p.parseExprList()
		p.expect(tokenDo)
		for _, name := range names {
			e.Vars = append(e.Vars, p.declareLocal(name))
		}
		e.Body = p.parseLoopBody()
		s = e
	default:
		p.fail("'=' or 'in' expected", p.tokenText())
	}
	p.scope.active = p.scope.active[:before]
	p.expectClosing(tokenEnd, tokenFor, line)
	return s
}

func (p *parser) parseFunctionStatement(line int) any {
	p.nextToken()
	to := p.resolveVariable(p.expectName(), line)
	method := false
	for p.token == '.' || p.token == ':' {
		method = p.token == ':'
		p.nextToken()
		name := p.expectName()
		to = IndexExpr{to, name, p.lastLine}
		if method {
			break
		}
	}
	return AssignStat{[]any{to}, []any{p.parseFunctionBody(method, line)}, line}
}

func (p *parser) parseLocal() any {
	names := []string{p.expectName()}
	for p.accept(',') {
		names = append(names, p.expectName())
	}
	var s LocalStat
	if p.accept('=') {
		s.Exprs = p.parseExprList()
	}
	for _, name := range names {
		s.Vars = append(s.Vars, p.declareLocal(name))
	}
	return s
}

func (p *parser) parseCallOrAssignment() any {
	e := p.parseSuffixedExpr()
	if _, ok := e.(CallExpr); ok {
		return e
	}
	s := AssignStat{To: []any{e}}
	for {
		switch s.To[len(s.To)-1].(type) {
		case LocalExpr, UpExpr, GlobalExpr, IndexExpr:
		default:
			p.fail("syntax error", p.tokenText())
		}
		if !p.accept(',') {
			break
		}
		if len(s.To) == maxNesting {
			p.fail(fmt.Sprintf("more than %d variables in assignment", maxNesting), "")
		}
		s.To = append(s.To, p.parseSuffixedExpr())
	}
	p.expect('=')
	s.Exprs = p.parseExprList()
	s.Line = p.lastLine
	return s
}

func (p *parser) parseExprList() []any {
	list := []any{p.parseExpr()}
	for p.accept(',') {
		list = append(list, p.parseExpr())
	}
	return list
}

// parseFunctionBody parses the parameter list and the body of a function.
func (p *parser) parseFunctionBody(method bool, line int) any {
	p.scope = &scope{outer: p.scope}
	f := &FunctionExpr{line: line}
	if method {
		f.Params = append(f.Params, p.declareLocal("self"))
	}
	p.expect('(')
	for p.token != ')' {
		if p.accept(tokenDots) {
			// Lua 5.0 scripts read their varargs from a table called arg.
			p.scope.varargs, f.Dots = true, true
			f.Arg = p.declareLocal("arg")
			break
		}
		f.Params = append(f.Params, p.declareLocal(p.expectName()))
		if !p.accept(',') {
			break
		}
		if p.token == ')' {
			p.fail("<name> or '...' expected", p.tokenText())
		}
	}
	p.expect(')')
	f.Body = p.parseBlock()
	p.expectClosing(tokenEnd, tokenFunction, line)
	f.Slots, f.Upvalues = p.scope.slots, p.scope.upvalues
	f.NeedsArg = f.Dots && !p.scope.usesDots
	p.scope = p.scope.outer
	return f
}
