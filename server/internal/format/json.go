package format

import "encoding/json"

// AppendJSON appends text as a JSON string, exactly as encoding/json writes it. It allocates only for text that
// needs an escape or is not ASCII, so never for a policy name.
func AppendJSON[T ~string | ~[]byte](dst []byte, text T) []byte {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(string(text)) // marshaling a string cannot fail
			return append(dst, quoted...)
		}
	}
	return append(append(append(dst, '"'), text...), '"')
}
