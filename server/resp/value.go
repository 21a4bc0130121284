package resp

import "fmt"

// Map is a map for Writer.Value, given as alternating keys and values.
type Map []any

// Words is a list of strings that Writer.Value writes as a RESP set of simple strings.
type Words []string

// Value writes v, which is nil, a string, an int, an int64, Words, or a []any or Map of such values. A value can
// also be a func(*Writer), which is called to write a large part directly. Building v allocates, so use Value only
// for infrequent replies.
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
