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
	p.next()
	main = &FunctionExpr{Dots: true}
	main.Body = p.block()
	if p.token != tokenEOF {
		p.expected(tokenEOF)
	}
	main.Slots = p.scope.slots
	return main, nil
}

func (p *parser) expected(t Token) { p.fail("'"+t.String()+"' expected", p.near()) }

// accept skips a token if it is next.
func (p *parser) accept(t Token) bool {
	if p.token != t {
		return false
	}
	p.next()
	return true
}

func (p *parser) expect(t Token) {
	if !p.accept(t) {
		p.expected(t)
	}
}

// close expects the end of what opened at a line.
func (p *parser) close(what, who Token, line int) {
	if p.accept(what) {
		return
	}
	if line == p.line {
		p.expected(what)
	}
	p.fail(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", what, who, line), p.near())
}

func (p *parser) nameToken() string {
	if p.token != tokenName {
		p.fail("<name> expected", p.near())
	}
	name := p.name
	p.next()
	return name
}

// enter bounds recursion; leave undoes it.
func (p *parser) enter() {
	p.depth++
	if p.depth > maxNesting {
		p.fail("chunk has too many syntax levels", "")
	}
}

func (p *parser) leave() { p.depth-- }

// declare makes a variable visible.
func (p *parser) declare(name string) *Variable {
	s := p.scope
	if len(s.active) == maxLocals {
		p.fail(fmt.Sprintf("main function has more than %d local variables", maxLocals), "")
	}
	v := &Variable{Name: name, Slot: len(s.active)}
	s.active = append(s.active, v)
	s.slots = max(s.slots, len(s.active))
	return v
}

// find is the position of a variable of this function, -1 if there is none of that name.
func (s *scope) find(name string) int {
	for i := len(s.active) - 1; i >= 0; i-- {
		if s.active[i].Name == name {
			return i
		}
	}
	return -1
}

// upvalue is the number of a variable of a function around this one, -1 if there is none.
func (p *parser) upvalue(s *scope, name string) int {
	for i := range s.upvalues {
		if s.upvalues[i].name == name {
			return i
		}
	}
	if s.outer == nil {
		return -1
	}
	up := Upvalue{name: name}
	if i := s.outer.find(name); i >= 0 {
		s.outer.active[i].Captured = true
		up.Local, up.Slot = true, i
	} else {
		up.Index = p.upvalue(s.outer, name)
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

// variable is what a name stands for.
func (p *parser) variable(name string, line int) any {
	if i := p.scope.find(name); i >= 0 {
		return LocalExpr{p.scope.active[i]}
	}
	if i := p.upvalue(p.scope, name); i >= 0 {
		return UpExpr{i, name}
	}
	return GlobalExpr{name, line}
}

// blockEnds says whether the token at hand ends a block.
func (p *parser) blockEnds() bool {
	switch p.token {
	case tokenElse, tokenElseif, tokenEnd, tokenUntil, tokenEOF:
		return true
	}
	return false
}

// block reads statements; their variables are visible until its end.
func (p *parser) block() []any {
	before := len(p.scope.active)
	body := p.statements()
	p.scope.active = p.scope.active[:before]
	return body
}

func (p *parser) statements() (body []any) {
	p.enter()
	defer p.leave()
	for last := false; !last && !p.blockEnds(); {
		var s any
		s, last = p.statement()
		body = append(body, s)
		p.accept(';')
	}
	return body
}

// loop reads the body of a loop.
func (p *parser) loop() []any {
	p.scope.loops++
	body := p.block()
	p.scope.loops--
	return body
}

// statement reads one statement; after the last of a block nothing else may come.
func (p *parser) statement() (s any, last bool) {
	line := p.line
	switch p.token {
	case tokenIf:
		return p.ifStatement(line), false
	case tokenWhile:
		p.next()
		cond := p.expression()
		p.expect(tokenDo)
		body := p.loop()
		p.close(tokenEnd, tokenWhile, line)
		return WhileStat{cond, body}, false
	case tokenDo:
		p.next()
		body := p.block()
		p.close(tokenEnd, tokenDo, line)
		return DoStat{body}, false
	case tokenFor:
		return p.forStatement(line), false
	case tokenRepeat:
		// The condition sees the variables of the body.
		p.next()
		before := len(p.scope.active)
		p.scope.loops++
		body := p.statements()
		p.scope.loops--
		p.close(tokenUntil, tokenRepeat, line)
		cond := p.expression()
		p.scope.active = p.scope.active[:before]
		return RepeatStat{body, cond}, false
	case tokenFunction:
		return p.functionStatement(line), false
	case tokenLocal:
		p.next()
		if p.accept(tokenFunction) {
			v := p.declare(p.nameToken()) // it may call itself
			return LocalStat{[]*Variable{v}, []any{p.function(false, line)}}, false
		}
		return p.localStatement(), false
	case tokenReturn:
		p.next()
		s := ReturnStat{line: line}
		if !p.blockEnds() && p.token != ';' {
			s.Exprs = p.expressions()
		}
		return s, true
	case tokenBreak:
		p.next()
		if p.scope.loops == 0 {
			p.fail("no loop to break", p.near())
		}
		return BreakStat{}, true
	}
	return p.expressionStatement(), false
}

func (p *parser) ifStatement(line int) any {
	var s IfStat
	for {
		p.next()
		s.Conds = append(s.Conds, p.expression())
		p.expect(tokenThen)
		s.Bodies = append(s.Bodies, p.block())
		if p.token != tokenElseif {
			break
		}
	}
	if p.accept(tokenElse) {
		s.Bodies = append(s.Bodies, p.block())
	}
	p.close(tokenEnd, tokenIf, line)
	return s
}

func (p *parser) forStatement(line int) any {
	p.next()
	names := []string{p.nameToken()}
	before := len(p.scope.active)
	var s any
	switch p.token {
	case '=':
		p.next()
		var c CountStat
		c.From = p.expression()
		p.expect(',')
		c.To = p.expression()
		if p.accept(',') {
			c.Step = p.expression()
		}
		p.expect(tokenDo)
		c.Line = p.last
		c.V = p.declare(names[0])
		c.Body = p.loop()
		s = c
	case ',', tokenIn:
		for p.accept(',') {
			names = append(names, p.nameToken())
		}
		p.expect(tokenIn)
		e := EachStat{Line: p.line}
		e.Exprs = p.expressions()
		p.expect(tokenDo)
		for _, name := range names {
			e.Vars = append(e.Vars, p.declare(name))
		}
		e.Body = p.loop()
		s = e
	default:
		p.fail("'=' or 'in' expected", p.near())
	}
	p.scope.active = p.scope.active[:before]
	p.close(tokenEnd, tokenFor, line)
	return s
}

func (p *parser) functionStatement(line int) any {
	p.next()
	to := p.variable(p.nameToken(), line)
	method := false
	for p.token == '.' || p.token == ':' {
		method = p.token == ':'
		p.next()
		name := p.nameToken()
		to = IndexExpr{to, name, p.last}
		if method {
			break
		}
	}
	return AssignStat{[]any{to}, []any{p.function(method, line)}, line}
}

func (p *parser) localStatement() any {
	names := []string{p.nameToken()}
	for p.accept(',') {
		names = append(names, p.nameToken())
	}
	var s LocalStat
	if p.accept('=') {
		s.Exprs = p.expressions()
	}
	for _, name := range names {
		s.Vars = append(s.Vars, p.declare(name))
	}
	return s
}

// expressionStatement reads a call or an assignment.
func (p *parser) expressionStatement() any {
	e := p.suffixed()
	if _, ok := e.(CallExpr); ok {
		return e
	}
	s := AssignStat{To: []any{e}}
	for {
		switch s.To[len(s.To)-1].(type) {
		case LocalExpr, UpExpr, GlobalExpr, IndexExpr:
		default:
			p.fail("syntax error", p.near())
		}
		if !p.accept(',') {
			break
		}
		if len(s.To) == maxNesting {
			p.fail("variables in assignment", "")
		}
		s.To = append(s.To, p.suffixed())
	}
	p.expect('=')
	s.Exprs = p.expressions()
	s.Line = p.last
	return s
}

func (p *parser) expressions() []any {
	list := []any{p.expression()}
	for p.accept(',') {
		list = append(list, p.expression())
	}
	return list
}

// function reads parameters and body of a function.
func (p *parser) function(method bool, line int) any {
	p.scope = &scope{outer: p.scope}
	f := &FunctionExpr{line: line}
	if method {
		f.Params = append(f.Params, p.declare("self"))
	}
	p.expect('(')
	for p.token != ')' {
		if p.accept(tokenDots) {
			// Scripts for Lua 5.0 find what is left over in a table called arg.
			p.scope.varargs, f.Dots = true, true
			f.Arg = p.declare("arg")
			break
		}
		f.Params = append(f.Params, p.declare(p.nameToken()))
		if !p.accept(',') {
			break
		}
		if p.token == ')' {
			p.fail("<name> or '...' expected", p.near())
		}
	}
	p.expect(')')
	f.Body = p.block()
	p.close(tokenEnd, tokenFunction, line)
	f.Slots, f.Upvalues = p.scope.slots, p.scope.upvalues
	f.NeedsArg = f.Dots && !p.scope.usesDots
	p.scope = p.scope.outer
	return f
}
