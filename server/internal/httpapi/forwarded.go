package httpapi

import (
	"net/netip"
	"slices"
	"strings"
)

// readForwarded parses the Forwarded header (RFC 7239). The host is taken from the outermost trusted proxy that
// recorded one.
//
// It parses from right to left. If it parsed from the left, an unbalanced quote sent by the caller would swallow
// the element that the gateway appended.
func readForwarded(lines []string, proxies []netip.Prefix) (o origin) {
	for _, line := range slices.Backward(lines) {
		for more := true; more; {
			var e forwardedElement
			e, line, more = cutLastElement(line)
			if e.host != "" && !o.privateClient {
				o.host = e.host
			}
			if !o.visitForwardedHop(withoutObfuscatedPort(e.node), proxies) {
				return o
			}
		}
	}
	return o
}

// forwardedElement is one proxy's entry in the Forwarded header.
type forwardedElement struct{ node, host string } // the values of for= and host=

// cutLastElement splits off the last element of line. more reports whether another element precedes it. A malformed
// or empty element is returned as the zero value rather than skipped, because the caller may have forged the
// element before it.
func cutLastElement(line string) (e forwardedElement, before string, more bool) {
	var hasNode, hasHost bool
	for {
		line = strings.TrimRight(line, " \t;")
		if line == "" || line[len(line)-1] == ',' {
			return e, strings.TrimSuffix(line, ","), line != ""
		}
		rest, name, value, ok := cutLastPair(line)
		line = rest
		switch {
		case strings.EqualFold(name, "for"):
			ok, hasNode, e.node = ok && !hasNode, true, value
		case strings.EqualFold(name, "host"):
			ok, hasHost, e.host = ok && !hasHost, true, value
		}
		if !ok {
			return forwardedElement{}, "", false
		}
	}
}

// cutLastPair splits off a trailing name=value or name="value". Like other parsers, it accepts addresses and ports
// without the quotes that RFC 7239 requires.
func cutLastPair(line string) (before, name, value string, ok bool) {
	quoted, isQuoted := strings.CutSuffix(line, `"`)
	if isQuoted {
		open := lastQuote(quoted)
		if open < 1 || quoted[open-1] != '=' || isEscaped(line, len(quoted)) {
			return "", "", "", false
		}
		line, value = quoted[:open], unquote(quoted[open+1:])
	}
	begin := strings.LastIndexAny(line, ",;") + 1
	name, bare, found := strings.Cut(strings.TrimLeft(line[begin:], " \t"), "=")
	if !isQuoted {
		value, bare = bare, ""
	}
	ok = found && name != "" && bare == "" && !strings.ContainsAny(name, "\" \t") && (isQuoted || !strings.ContainsAny(value, "\"= \t"))
	return line[:begin], name, value, ok
}

// lastQuote returns the index of the last quote that is not escaped, or −1.
func lastQuote(s string) int {
	i := strings.LastIndexByte(s, '"')
	for i >= 0 && isEscaped(s, i) {
		i = strings.LastIndexByte(s[:i], '"')
	}
	return i
}

// isEscaped reports whether an odd number of backslashes precedes s[i].
func isEscaped(s string, i int) bool { return (i-len(strings.TrimRight(s[:i], `\`)))%2 == 1 }

// unquote removes the backslashes of quoted pairs.
func unquote(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	text := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+1 < len(s) {
			i++
		}
		text = append(text, s[i])
	}
	return string(text)
}

// withoutObfuscatedPort strips an obfuscated port such as ":_a1". An obfuscated node name is left as is and, like
// "unknown", does not parse as an address. It cannot serve as a key, because a proxy may generate a new one for
// each request.
func withoutObfuscatedPort(node string) string {
	if i := strings.LastIndex(node, ":_"); i > 0 && hasPort(node[:i+1]) {
		return node[:i]
	}
	return node
}
