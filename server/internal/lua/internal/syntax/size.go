package syntax

// Upper bounds on the memory of compiled code, in bytes per token and per function.
const (
	tokenBytes    = 176
	functionBytes = 3 << 10 // mostly for the upvalue list, which also holds upvalues that only inner functions use
)

// CompiledSize returns an upper bound on the memory of the compiled script, in bytes. It only tokenizes the text,
// and stops at the first invalid token.
func CompiledSize(text string) (bytes int) {
	defer func() {
		if r := recover(); r != nil {
			if _, ok := r.(syntaxError); !ok {
				panic(r)
			}
		}
	}()
	bytes = len(text) // the whole source stays in memory, because identifiers are substrings of it
	l := lexer{text: text}
	for l.nextToken(); l.token != tokenEOF; l.nextToken() {
		bytes += tokenBytes
		switch l.token {
		case tokenFunction:
			bytes += functionBytes
		case tokenString:
			bytes += 3 * len(l.name) // one copy as a constant, one for error messages, and spare capacity
		}
	}
	return bytes
}
