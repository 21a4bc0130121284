package syntax

import "fmt"

// Bounds of Lua's own, which also keep the parser's and compiler's recursion flat.
const (
	maxNesting  = 200
	maxLocals   = 200
	maxUpvalues = 60
)

// A variable is a local one. Where it lives is decided when all of its function has
// been read: in a slot, or in a cell if an inner function uses it.
type Variable struct {
	Name     string
	Slot     int
	Captured bool
}

// scope is a function while it is read.
type scope struct {
	outer    *scope
	active   []*Variable // in the order of their slots
	upvalues []Upvalue
	slots    int // the most there were at a time
	loops    int // that break can leave
	varargs  bool
	usesDots bool
}

// Upvalue is a variable of a function around this one.
type Upvalue struct {
	name  string
	Slot  int // of the function next to this one, if local
	Local bool
	Index int // else, among the upvalues of that function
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
	ParenExpr struct{ Of any } // cuts several values to one
	IndexExpr struct {
		Of, Key any
		Line    int
	}
	CallExpr struct {
		Of         any
		Method     string // obj:method(…)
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
		Items []any // of the list, in order
		Keys  []any // of all, nil for those of the list
		Vals  []any
		Lines []int // where each value ends
	}
	FunctionExpr struct {
		Params   []*Variable
		Dots     bool
		Arg      *Variable // with dots: the table arg of scripts for Lua 5.0,
		NeedsArg bool      // which is nil if the function uses ... itself
		Slots    int
		Upvalues []Upvalue
		Body     []any
		line     int
	}
)

// Statements; an expression that is a call is one too.
type (
	LocalStat struct {
		Vars  []*Variable
		Exprs []any
	}
	AssignStat struct {
		To, Exprs []any
		Line      int // that errors name: where it ends, or where a function statement begins
	}
	DoStat struct{ Body []any }
	IfStat struct {
		Conds  []any
		Bodies [][]any // one more than conds if there is an else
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
		From, To, Step any // step may be nil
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

// parser reads statements and resolves names. Errors are panics of syntaxError.
type parser struct {
	lexer
	scope *scope
	depth int
}

// Parse reads a whole text.
func Parse(text, chunk string) (main *FunctionExpr, err error) {
	p := parser{lexer: lexer{chunk: chunk, text: text, line: 1}}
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

// accept skips a token if it is next.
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

// expectClosing expects the end of what opened at a line.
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

// enterNesting bounds recursion; leave undoes it.
func (p *parser) enterNesting() {
	p.depth++
	if p.depth > maxNesting {
		p.fail("chunk has too many syntax levels", "")
	}
}

func (p *parser) leaveNesting() { p.depth-- }

// declareLocal makes a variable visible.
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

// findLocal is the position of a variable of this function, -1 if there is none of that name.
func (s *scope) findLocal(name string) int {
	for i := len(s.active) - 1; i >= 0; i-- {
		if s.active[i].Name == name {
			return i
		}
	}
	return -1
}

// resolveUpvalue is the number of a variable of a function around this one, -1 if there is none.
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

// resolveVariable is what a name stands for.
func (p *parser) resolveVariable(name string, line int) any {
	if i := p.scope.findLocal(name); i >= 0 {
		return LocalExpr{p.scope.active[i]}
	}
	if i := p.resolveUpvalue(p.scope, name); i >= 0 {
		return UpExpr{i, name}
	}
	return GlobalExpr{name, line}
}

// atBlockEnd says whether the token at hand ends a block.
func (p *parser) atBlockEnd() bool {
	switch p.token {
	case tokenElse, tokenElseif, tokenEnd, tokenUntil, tokenEOF:
		return true
	}
	return false
}

// parseBlock reads statements; their variables are visible until its end.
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

// parseLoopBody reads the body of a loop.
func (p *parser) parseLoopBody() []any {
	p.scope.loops++
	body := p.parseBlock()
	p.scope.loops--
	return body
}

// parseStatement reads one statement; after the last of a block nothing else may come.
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
		// The condition sees the variables of the body.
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
			v := p.declareLocal(p.expectName()) // it may call itself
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

// parseCallOrAssignment reads a call or an assignment.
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
			p.fail("variables in assignment", "")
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

// parseFunctionBody reads parameters and body of a function.
func (p *parser) parseFunctionBody(method bool, line int) any {
	p.scope = &scope{outer: p.scope}
	f := &FunctionExpr{line: line}
	if method {
		f.Params = append(f.Params, p.declareLocal("self"))
	}
	p.expect('(')
	for p.token != ')' {
		if p.accept(tokenDots) {
			// Scripts for Lua 5.0 find what is left over in a table called arg.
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
