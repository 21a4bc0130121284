package caller

import "strings"

// AppendValue appends the one spelling of the value of a header or a descriptor's entry: the network of an address,
// credentials with the usual spelling of their scheme, and anything else as it is.
func (p Prefix) AppendValue(dst []byte, name, value string) []byte {
	if space := strings.IndexAny(value, " \t"); space > 0 {
		// The scheme ignores case, and any number of spaces may follow it (RFC 9110, section 11).
		if scheme := value[:space]; hasSuffixFold(name, "authorization") || strings.EqualFold(scheme, "Bearer") {
			return append(append(appendAuthScheme(dst, scheme), ' '), strings.TrimLeft(value[space:], " \t")...)
		}
	} else if strings.ContainsAny(value, ".:") && NamesAddress(name) {
		if a, ok := ParseAddress(value); ok {
			return p.Append(dst, a)
		}
	}
	return append(dst, value...)
}

// appendAuthScheme spells a scheme as most clients do, so that their keys are what they send. The result is part of
// stored keys: the list must not change.
func appendAuthScheme(dst []byte, scheme string) []byte {
	for _, usual := range [...]string{"Bearer", "ApiKey", "Api-Key", "AWS4-HMAC-SHA256", "DPoP", "JWT", "NTLM", "OAuth"} {
		if strings.EqualFold(scheme, usual) {
			return append(dst, usual...)
		}
	}
	for i := range len(scheme) {
		c := scheme[i]
		if (i == 0 && c-'a' < 26) || (i > 0 && c-'A' < 26) {
			c ^= 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

// Cookie returns the first cookie of a name in the lines of the Cookie header, and whether a later one differs.
// Unlike net/http it takes every value, because browsers send JSON and UTF-8, and backends accept them.
func Cookie(lines []string, name string) (value string, differs bool) {
	const space = " \t\r\n"
	found := false
	for _, line := range lines {
		for pair := range strings.SplitSeq(line, ";") {
			n, v, _ := strings.Cut(strings.Trim(pair, space), "=")
			if strings.TrimRight(n, space) != name {
				continue
			}
			if len(v) > 1 && v[0] == '"' && v[len(v)-1] == '"' {
				v = v[1 : len(v)-1]
			}
			if found && v != value {
				return value, true
			}
			value, found = v, true
		}
	}
	return value, false
}
