package ask

import "bytes"

// errReply cannot happen.
var errReply error = &Error{Text: "the reply of the store has another form than expected", Down: true}

// replies reads RESP2 in one pass. A general parser would read each row again for each array around it.
type replies struct {
	rest []byte
	// damaged says that the replies have ended early, or are no RESP. They may come from another node.
	damaged bool
}

// item reads a number, a text, or the length of an array. kind is its first byte, or 0 if the replies are damaged.
func (r *replies) item() (kind byte, n int64, text []byte) {
	end := bytes.IndexByte(r.rest, '\r')
	if r.damaged || end < 1 || end+2 > len(r.rest) {
		r.damaged = true
		return 0, 0, nil
	}
	kind, text, r.rest = r.rest[0], r.rest[1:end], r.rest[end+2:]
	if kind == '+' || kind == '-' {
		return kind, 0, text
	}
	digits, negative := bytes.CutPrefix(text, []byte("-"))
	for _, c := range digits {
		n, r.damaged = 10*n+int64(c-'0'), r.damaged || c-'0' > 9
	}
	if negative {
		n = -n
	}
	switch {
	case r.damaged:
	case kind == ':', kind == '*', kind == '_', kind == '$' && n < 0:
		return kind, n, nil
	case kind == '$' && n <= int64(len(r.rest))-2:
		text, r.rest = r.rest[:n], r.rest[n+2:]
		return kind, 0, text
	}
	r.damaged = true
	return 0, 0, nil
}

// skip reads n values, with all that is in them.
func (r *replies) skip(n int64) {
	for ; n > 0 && !r.damaged; n-- {
		if kind, length, _ := r.item(); kind == '*' {
			n += min(max(length, 0), int64(len(r.rest))+1)
		}
	}
}

// array reads the length of an array, or returns the error that stands in its place.
func (r *replies) array() (int64, error) { return r.want('*') }

// number reads an integer, or returns the error that stands in its place.
func (r *replies) number() (int64, error) { return r.want(':') }

func (r *replies) want(first byte) (int64, error) {
	switch kind, n, text := r.item(); kind {
	case first:
		return n, nil
	case '-':
		return 0, errorOf(text)
	}
	return 0, errReply
}

// row is the reply about one limit. Its texts are those of the replies.
type row struct {
	allowed, quota, remaining, waitMs, resetMs int64
	reason                                     []byte // REFUND gives none
	problem                                    []byte // why ENFORCE has not decided it
}

// row reads a row that has so many other fields in front. It skips any that a later release adds behind.
func (r *replies) row(front int64) (w row, err error) {
	n, err := r.array()
	if err != nil {
		return w, err
	}
	n -= front
	if n < 5 {
		r.damaged = true
	}
	r.skip(front)
	for _, into := range [...]*int64{&w.allowed, &w.quota, &w.remaining, &w.waitMs, &w.resetMs} {
		_, *into, _ = r.item()
	}
	if n > 5 {
		_, _, w.reason = r.item()
	}
	if n > 6 {
		_, _, w.problem = r.item()
	}
	r.skip(n - 7)
	if r.damaged {
		return row{}, errReply
	}
	return w, nil
}
