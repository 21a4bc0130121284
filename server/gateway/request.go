package gateway

import (
	"io"
	"net/http"
	"net/netip"
	"strings"
	"unsafe"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/httpmatch"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// originalRequest is the request that a gateway asks about.
type originalRequest struct {
	httpmatch.Request
	keyBuf []byte // memory of the limits that rules choose for it
	value  []byte // memory of the part of a key that is being spelled

	body       io.Reader // of the check, if its length is unknown and it has not been read
	bodyLength int64     // what was read of it, bytes

	checker *Handler // nil: the request is only matched, without a store
}

// readOriginalRequest fills in the request that a gateway asks about. If the path is exactly /check, its description is
// in header fields. Below /check/, the request itself is meant, and such fields would come from the caller,
// so they are ignored.
func (h *Handler) readOriginalRequest(q *originalRequest, r *http.Request, subpath string) {
	o := h.readOrigin(r)
	q.checker, q.body, q.bodyLength = h, nil, 0
	if r.ContentLength < 0 {
		q.body = r.Body
	}
	q.Method, q.RawHost, q.Header, q.Client = r.Method, r.Host, r.Header, o.clientAddress(r)
	if o.isCaller {
		q.Known |= httpmatch.Client
	}
	if subpath != "" {
		q.RawPath, q.Query = subpath, r.URL.RawQuery
		q.Known |= httpmatch.Method | httpmatch.Host
		asSent := r.URL.RawPath == "" || strings.HasSuffix(r.URL.RawPath, subpath) // or a handler has rewritten it, and %2F is lost
		if asSent && !strings.Contains(subpath, "#") {                             // only some backends stop there
			q.Known |= httpmatch.URI
		}
		return
	}
	var uri string
	q.setFromHeader(&uri, httpmatch.URI, r.Header["X-Forwarded-Uri"])
	q.RawPath, q.Query = httpmatch.SplitURI(uri)
	q.setFromHeader(&q.Method, httpmatch.Method, r.Header["X-Forwarded-Method"])
	if h.Forwarded {
		q.setFromHeader(&q.RawHost, httpmatch.Host, []string{o.host})
	} else {
		q.setFromHeader(&q.RawHost, httpmatch.Host, r.Header["X-Forwarded-Host"])
	}
}

// setFromHeader sets a part of the request from the lines of its header. Of several, one may be the caller's.
func (q *originalRequest) setFromHeader(part *string, fact httpmatch.Facts, lines []string) {
	if firstOrEmpty(lines) != "" {
		*part = lines[0]
		if len(lines) == 1 {
			q.Known |= fact
		}
	}
}

// cleanHost returns a host as rules compare it.
func cleanHost(host string) string {
	r := httpmatch.Request{RawHost: host}
	return r.Host()
}

func firstOrEmpty(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return lines[0]
}

// keyFormat says how appendKey writes values, and what it has noticed.
type keyFormat struct {
	asSent bool // as releases up to 4ffeba1 did

	changed bool // asSent would give another key
	shared  bool // that key has a translator's network in place of the caller's
}

// appendKey appends the key that a rule counts by to q.keys, or returns the part that prevents it: one that the
// request lacks, or that is ambiguous.
func (q *originalRequest) appendKey(rule *rules.Request, parts []rules.Part, s *keyFormat) (missing *rules.Part, ambiguous bool) {
	begin := len(q.keyBuf)
	for i := range parts {
		p, last := &parts[i], i == len(parts)-1
		if p.From == "ip" {
			q.keyBuf = rulekey.AppendPart(q.keyBuf, "ip", q.formatClientNetwork(rule.Prefix, s), last)
			continue
		}
		if p.From == rulekey.All {
			q.keyBuf = append(q.keyBuf, rulekey.All...)
			continue
		}
		value, ok := q.keyPartValue(rule, p)
		if !ok {
			q.keyBuf = q.keyBuf[:begin]
			return p, true
		}
		if p.From == "header" && !s.asSent {
			q.value = rule.Prefix.AppendValue(q.value[:0], p.Name, value)
			value, s.changed = q.valueString(), s.changed || q.valueString() != value
		}
		q.keyBuf = append(q.keyBuf, p.From...)
		if p.Name != "" {
			q.keyBuf = append(q.keyBuf, ':')
			if value == "" && missing == nil {
				missing = p
			}
		}
		q.keyBuf = rulekey.AppendPart(q.keyBuf, p.Name, value, last)
	}
	if missing != nil {
		q.keyBuf = q.keyBuf[:begin]
	}
	return missing, false
}

// formatClientNetwork returns the network in which the client is counted. It is valid until q.value changes.
func (q *originalRequest) formatClientNetwork(prefix caller.Prefix, s *keyFormat) string {
	q.value = prefix.Append(q.value[:0], q.Client)
	if q.Client.Is6() && prefix.Of(q.Client).Bits() != 64 {
		_, shared := caller.IPv4(q.Client)
		s.changed, s.shared = true, shared == 0 || shared >= 64
		if s.asSent {
			q.value = netip.PrefixFrom(q.Client, 64).Masked().AppendTo(q.value[:0])
		}
	}
	return q.valueString()
}

func (q *originalRequest) valueString() string {
	return unsafe.String(unsafe.SliceData(q.value), len(q.value))
}

// keyPartValue returns a part of the request other than its address. ok is false if it is ambiguous.
func (q *originalRequest) keyPartValue(rule *rules.Request, p *rules.Part) (value string, ok bool) {
	switch p.From {
	case "host":
		return q.Host(), true
	case "method":
		return q.Method, true
	case "path":
		return rule.Selector.Path(&q.Request), true
	case "header":
		return q.Single(p.Name), true
	case "cookie":
		return q.Cookie(p.Name), true
	case "query":
		return q.QueryValue(p.Name)
	}
	return rule.Selector.ParamValue(&q.Request, p.Name)
}

// addressForOverrides returns the caller's address for overrides: that in a header which the rule counts by, such as
// X-Real-Ip, or else the client's.
func (q *originalRequest) addressForOverrides(r *rules.Request) netip.Prefix {
	for i := range r.Key {
		if p := &r.Key[i]; p.From == "header" && rulekey.NamesAddress(p.Name) {
			if a, ok := caller.ParseAddress(q.Single(p.Name)); ok {
				return netip.PrefixFrom(a, a.BitLen())
			}
		}
	}
	return netip.PrefixFrom(q.Client, q.Client.BitLen())
}

// copyToKeyBuf copies text to q.keys.
func (q *originalRequest) copyToKeyBuf(text string) []byte {
	begin := len(q.keyBuf)
	q.keyBuf = append(q.keyBuf, text...)
	return q.keyBufFrom(begin)
}

// keyBufFrom returns what was appended to q.keys. It stays where it is, even if the memory has to grow.
func (q *originalRequest) keyBufFrom(begin int) []byte {
	return q.keyBuf[begin:len(q.keyBuf):len(q.keyBuf)]
}
