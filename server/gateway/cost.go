package gateway

import (
	"io"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/rules"
)

// forwardedLength is the header in which a gateway passes on the Content-Length of its caller's request. A check
// usually has no body, so it cannot have that header itself.
const forwardedLength = "X-Forwarded-Content-Length"

// cost returns what the request costs under a rule: at least 1, because no request is free. ok is false if the header
// with the cost is missing or unusable, and cause then says which.
func (q *originalRequest) cost(r *rules.Request) (cost int64, cause check.WiringCause, ok bool) {
	if r.CostFrom == "" {
		return r.Cost, 0, true
	}
	cost, found, readable := largestCost(r.CostsIn(q.Header))
	switch {
	case !readable:
		return max(cost, 1), check.WiringBadCost, false
	case strings.EqualFold(r.CostFrom, "Content-Length"):
		cost, ok = q.contentLength(cost)
		return max(cost, 1), check.WiringNoContentLength, ok
	}
	return max(cost, 1), check.WiringNoCost, found
}

// contentLength returns the length of the caller's body. own is the Content-Length of the check, for a gateway that
// forwards the body. The larger one counts, because the forwarded header may be the caller's forgery. An own length of
// 0 says nothing: gateways send it with checks that have no body. Nor does the method: a GET can have a body too, so
// the gateway has to forward a length of 0 for a request without one.
func (q *originalRequest) contentLength(own int64) (length int64, known bool) {
	if q.body != nil { // Traefik can only forward the body, and does so in chunks
		q.bodyLength, _ = io.Copy(io.Discard, q.body) // readTimeout bounds it; after an error, what has arrived counts
		q.body = nil
	}
	own = max(own, q.bodyLength)
	length, found, readable := largestCost(q.Header[forwardedLength])
	return max(length, own), own > 0 || (readable && found)
}

// largestCost reads the lines of a header. The largest value counts, since one may be the caller's. found says that a
// line is not empty, and readable that all of those are numbers.
func largestCost(lines []string) (cost int64, found, readable bool) {
	readable = true
	for _, line := range lines {
		if line != "" {
			n, ok := parseCost(line)
			cost, found, readable = max(cost, n), true, readable && ok
		}
	}
	return cost, found, readable
}

// parseCost reads a number as programs print it, like 900, 900.0 or 9e+02. It rounds up, to at most limit.MaxUnits.
func parseCost(text string) (n int64, ok bool) {
	number, exponent := text, "0"
	if e := strings.IndexAny(text, "eE"); e >= 0 {
		number, exponent = text[:e], text[e+1:]
	}
	exponent, smaller := strings.CutPrefix(strings.TrimPrefix(exponent, "+"), "-")
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(number, "+"), ".")
	if len(whole)+len(fraction) == 0 || exponent == "" || len(exponent) > 3 || !isDigits(whole) || !isDigits(fraction) || !isDigits(exponent) {
		return 0, false
	}
	shift := 0
	for i := range len(exponent) {
		shift = 10*shift + int(exponent[i]-'0')
	}
	if smaller {
		shift = -shift
	}
	point, roundUp := len(whole)+shift, int64(0)
	for i := range max(point, len(whole)+len(fraction)) {
		var digit int64
		if i < len(whole) {
			digit = int64(whole[i] - '0')
		} else if i-len(whole) < len(fraction) {
			digit = int64(fraction[i-len(whole)] - '0')
		}
		switch {
		case i >= point:
			roundUp = max(roundUp, min(digit, 1))
		case n > limit.MaxUnits/10:
			return limit.MaxUnits, true
		default:
			n = 10*n + digit
		}
	}
	return min(n+roundUp, limit.MaxUnits), true
}

// parseJSONCost reads a well-formed JSON value as a cost, exactly: 3200, 3200.0 and 3.2e3 are the same. If it is none, want
// says what it should be. The work is linear in the text, whatever the exponent.
func parseJSONCost(value string) (n int64, want string) {
	number, negative := strings.CutPrefix(value, "-")
	if !isDigits(number[:1]) {
		return 0, "a number, without quotes"
	}
	number, exponent, _ := strings.Cut(strings.ToLower(number), "e")
	whole, fraction, _ := strings.Cut(number, ".")
	digits := strings.TrimRight(whole+fraction, "0")
	shift, _ := strconv.ParseInt(exponent, 10, 32) // 0 if there is none; it saturates far beyond the length of a body
	zeros := shift + int64(len(whole)-len(digits)) // that follow the digits, up to the point
	switch {
	case digits == "":
		return 0, ""
	case negative:
		return 0, "0 or more"
	case zeros < 0:
		return 0, "a whole number, so round it"
	}
	n, _ = strconv.ParseInt(digits, 10, 64) // it saturates
	for ; zeros > 0 && n <= limit.MaxUnits; zeros-- {
		n *= 10
	}
	if n > limit.MaxUnits {
		return 0, "at most " + strconv.FormatInt(limit.MaxUnits, 10)
	}
	return n, ""
}

func isDigits(s string) bool { return strings.Trim(s, "0123456789") == "" }
