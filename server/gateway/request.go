package gateway

import (
	"encoding/hex"
	"errors"
	"net/http"
	"net/netip"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// request is the request that a gateway asks about.
type request struct {
	*http.Request
	client             netip.Addr
	method, host, path string
	slashed            string // path with a trailing slash
}

// describe returns the request that a gateway asks about. If the path is exactly /check, its description is
// in header fields. Below /check/, the request itself is meant, and such fields would come from the caller,
// so they are ignored.
func describe(r *http.Request, below string, proxies []netip.Prefix) request {
	q := request{r, clientAddress(r, proxies), r.Method, r.Host, below, ""}
	if below == "" {
		if v := r.Header.Get("X-Forwarded-Method"); v != "" {
			q.method = v
		}
		if v := r.Header.Get("X-Forwarded-Host"); v != "" {
			q.host = v
		}
		q.path = r.Header.Get("X-Forwarded-Uri")
	}
	q.host, q.path = cleanHost(q.host), cleanPath(q.path)
	q.slashed = strings.TrimSuffix(q.path, "/") + "/"
	return q
}

// cleanHost returns a host in lower case, without a port or a dot at the end.
func cleanHost(host string) string {
	if colon := strings.LastIndexByte(host, ':'); colon > strings.LastIndexByte(host, ']') {
		host = host[:colon]
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

// parameters are parts of a path that servers in Java remove.
var parameters = regexp.MustCompile(`;[^/]*`)

// cleanPath returns the path as the most tolerant backend reads it. Otherwise a caller could write //login or
// /LOGIN to avoid the limit of /login. It is decoded, in lower case, and without //, ., .. and parameters. An
// invalid %xx stays as it is.
func cleanPath(uri string) string {
	if end := strings.IndexAny(uri, "?#"); end >= 0 {
		uri = uri[:end]
	}
	if _, rest, ok := strings.Cut(uri, "://"); ok && uri[0] != '/' { // a complete URL
		_, uri, _ = strings.Cut(rest, "/")
	}
	if strings.IndexByte(uri, ';') >= 0 {
		uri = parameters.ReplaceAllString(uri, "")
	}
	if strings.IndexByte(uri, '%') >= 0 {
		decoded := make([]byte, 0, len(uri))
		for i := 0; i < len(uri); i++ {
			if uri[i] == '%' && i+2 < len(uri) {
				if b, err := hex.DecodeString(uri[i+1 : i+3]); err == nil {
					decoded = append(decoded, b[0])
					i += 2
					continue
				}
			}
			decoded = append(decoded, uri[i])
		}
		uri = string(decoded)
	}
	return path.Clean("/" + strings.ToLower(uri))
}

// matches reports whether a rule applies to the request.
func (q *request) matches(r *rules.Request) bool {
	return r.Matches(q.method, q.host, q.slashed, q.Header)
}

// key makes the key that a rule counts by. missing is the part that the request lacks.
func (q *request) key(parts []rules.Part) (key []byte, missing *rules.Part) {
	key = make([]byte, 0, 64)
	for i := range parts {
		p := &parts[i]
		value, ok := q.part(p)
		if !ok {
			return nil, p
		}
		key = rulekey.AppendPart(key, p.String(), value, i == len(parts)-1)
	}
	return key, nil
}

// from returns the caller's address for overrides: that in a header which the rule counts by, such as
// X-Real-Ip, or else the client's.
func (q *request) from(r *rules.Request) netip.Prefix {
	for i := range r.Key {
		if p := &r.Key[i]; p.From == "header" && rulekey.NamesAddress(p.Name) {
			value, _ := q.part(p)
			if n, ok := policy.ParseNetwork([]byte(value)); ok && n.IsSingleIP() {
				return n
			}
		}
	}
	return netip.PrefixFrom(q.client, q.client.BitLen())
}

// part returns a part of the request. A header field or cookie that occurs twice counts as missing, because
// the backend may use the other one.
func (q *request) part(p *rules.Part) (value string, ok bool) {
	switch p.From {
	case "ip":
		return rulekey.Address(q.client), true
	case "host":
		return q.host, true
	case "method":
		return q.method, true
	case "path":
		return q.path, true
	case "header":
		if values := q.Header[p.Name]; len(values) == 1 {
			value = values[0]
		}
	case "cookie":
		if cookies := q.CookiesNamed(p.Name); len(cookies) == 1 {
			value = cookies[0].Value
		}
	}
	return value, value != ""
}

// cost returns what the request costs under a rule. If the field that says so is missing or invalid it is 1,
// because no request is free.
func (q *request) cost(r *rules.Request) int64 {
	if r.CostFrom == "" {
		return r.Cost
	}
	n, err := strconv.ParseInt(q.Header.Get(r.CostFrom), 10, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		return 1
	}
	return min(max(n, 1), limit.MaxUnits)
}
