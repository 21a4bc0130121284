package syntax

// Upper bounds of what compiled code keeps, in bytes.
const (
	tokenBytes    = 176
	functionBytes = 3 << 10 // mostly for its upvalues, which need no token in the functions that pass them on
)

// CompiledSize returns an upper bound of the bytes that a text takes once it is compiled, without parsing it.
// It counts up to the first invalid token.
func CompiledSize(text string) (bytes int) {
	defer func() {
		if r := recover(); r != nil {
			if _, ok := r.(syntaxError); !ok {
				panic(r)
			}
		}
	}()
	bytes = len(text) // names point into it
	l := lexer{text: text}
	for l.nextToken(); l.token != tokenEOF; l.nextToken() {
		bytes += tokenBytes
		switch l.token {
		case tokenFunction:
			bytes += functionBytes
		case tokenString:
			bytes += 3 * len(l.name) // as a constant and in error messages, with spare capacity
		}
	}
	return bytes
}
