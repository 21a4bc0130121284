package format

import "net/textproto"

// Header collects header fields, and stores them in an http.Header with two allocations in all. Header.Set needs up
// to three for each field. The zero value is ready to use.
type Header struct {
	fields []headerField
	values []byte // the values of all fields, one after the other
}

type headerField struct {
	name string // in canonical form
	end  int    // offset in Header.values after the field's value
}

// Add adds a field, and copies its value.
func (h *Header) Add(name string, value []byte) {
	switch name { // canonicalizing the usual names would take a tenth of a denial's time
	case "Cache-Control", "Content-Type", "Retry-After", "X-Error-Status", "X-Error-Body":
	case "RateLimit":
		name = "Ratelimit"
	case "RateLimit-Policy":
		name = "Ratelimit-Policy"
	default:
		name = textproto.CanonicalMIMEHeaderKey(name)
	}
	h.values = append(h.values, value...)
	h.fields = append(h.fields, headerField{name, len(h.values)})
}

// Reset empties h for reuse.
func (h *Header) Reset() { h.fields, h.values = h.fields[:0], h.values[:0] }

// CopyTo sets the fields in dst. dst shares no memory with h, because net/http may read the fields
// after the handler has returned.
func (h *Header) CopyTo(dst map[string][]string) {
	values, lines, begin := string(h.values), make([]string, len(h.fields)), 0
	for i, f := range h.fields {
		lines[i] = values[begin:f.end]
		dst[f.name] = lines[i : i+1 : i+1]
		begin = f.end
	}
}
