package caller

import "strings"

// AppendValue appends the canonical form of the value of a header or Envoy descriptor entry. A caller's address
// becomes its network, credentials get a canonical authentication scheme, and other values are unchanged.
func (p Prefix) AppendValue(dst []byte, name, value string) []byte {
	if space := indexBlank(value); space > 0 {
		// The scheme is case-insensitive, and any number of spaces may follow it (RFC 9110, section 11).
		if scheme := value[:space]; hasSuffixFold(name, "authorization") || strings.EqualFold(scheme, "Bearer") {
			return append(append(appendAuthScheme(dst, scheme), ' '), strings.TrimLeft(value[space:], " \t")...)
		}
	} else if (strings.Contains(value, ".") || strings.Contains(value, ":")) && NamesAddress(name) {
		if a, ok := ParseAddress(value); ok {
			return p.Append(dst, a)
		}
	}
	return append(dst, value...)
}

// indexBlank returns the index of the first space or tab, or −1. It is several times as fast as strings.IndexAny.
func indexBlank(s string) int {
	space, tab := strings.IndexByte(s, ' '), strings.IndexByte(s, '\t')
	return int(min(uint(space), uint(tab))) // compared as unsigned, so that −1 is the largest index
}

// appendAuthScheme appends an authentication scheme in the capitalization that most clients use, so that their keys
// match the header they send. The result is part of stored keys, so the list must not change.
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
