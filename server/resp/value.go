package resp

import "fmt"

// Map is a map for Writer.Value, given as alternating keys and values.
type Map []any

// Words is a list of strings that Writer.Value writes as a RESP set of simple strings.
type Words []string

// Value writes a reply that consists of strings, whole numbers and nil, and of lists ([]any) and maps (Map)
// of these. It allocates, so it is for rare replies. A func(*Writer) writes a large part directly.
func (w *Writer) Value(v any) {
	switch v := v.(type) {
	case nil:
		w.Null()
	case string:
		w.BulkString(v)
	case int:
		w.Int(int64(v))
	case int64:
		w.Int(v)
	case func(*Writer):
		v(w)
	case Words:
		w.Set(len(v))
		for _, word := range v {
			w.Simple(word)
		}
	case []any:
		w.Array(len(v))
		for _, item := range v {
			w.Value(item)
		}
	case Map:
		w.Map(len(v) / 2)
		for _, item := range v {
			w.Value(item)
		}
	default:
		panic(fmt.Sprintf("resp: unsupported value type %T", v))
	}
}
