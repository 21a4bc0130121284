package format

import "encoding/json"

// AppendJSON appends text as a JSON string, exactly as encoding/json writes it. It allocates only for text that needs
// an escape or is not ASCII, which no name of a policy is.
func AppendJSON[T ~string | ~[]byte](dst []byte, text T) []byte {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(string(text)) // a string cannot fail
			return append(dst, quoted...)
		}
	}
	return append(append(append(dst, '"'), text...), '"')
}
