package rules

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// commonMethods are the methods whose misspellings are defects.
var commonMethods = strings.Fields("GET HEAD POST PUT PATCH DELETE OPTIONS")

// knownMethods are the methods of HTTP, WebDAV and its extensions, UPnP and caches.
var knownMethods = append(strings.Fields(`CONNECT TRACE QUERY
	ACL BASELINE-CONTROL BIND CHECKIN CHECKOUT COPY LABEL LINK LOCK MERGE MKACTIVITY MKCALENDAR MKCOL MKREDIRECTREF
	MKWORKSPACE MOVE ORDERPATCH PROPFIND PROPPATCH REBIND REPORT SEARCH UNBIND UNCHECKOUT UNLINK UNLOCK UPDATE
	UPDATEREDIRECTREF VERSION-CONTROL M-SEARCH NOTIFY SUBSCRIBE UNSUBSCRIBE PURGE BAN LIST`), commonMethods...)

// methodName matches what a custom method may be called. Other characters are attempts at a pattern, as in !GET.
var methodName = regexp.MustCompile(`^[\w-]+$`)

// lintMethod reports a method that is not known. name is in upper case, and is one of the methods in n. An
// application can have any method, so the spelling ^NAME$ says that the name is meant.
func (f *requestsParser) lintMethod(n *yaml.Node, name string) {
	if slices.Contains(knownMethods, name) {
		return
	}
	meant := slices.IndexFunc(commonMethods, func(method string) bool { return isOneTypoApart(name, method) })
	switch {
	case !methodName.MatchString(name):
		f.defectAt(n, "%s is not a known HTTP method: write one like GET, a list like [GET, POST], or ANY", quote(name))
	case strings.EqualFold(n.Value, "^"+name+"$"):
	case meant >= 0:
		f.defectAt(n, "%s is not a known HTTP method: write %s, or '^%s$' if it is a custom method", quote(name), commonMethods[meant], name)
	default:
		f.warnAt(n, "%s is not a known HTTP method: write one like GET, a list like [GET, POST], ANY, or '^%s$' if it is a custom method", quote(name), name)
	}
}

// isOneTypoApart reports whether a and b differ by at most one added, dropped or replaced byte, or by two swapped
// neighbours.
func isOneTypoApart(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return swapped || (len(a) <= 1 && len(b) <= 1)
}
