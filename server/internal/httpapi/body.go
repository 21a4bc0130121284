package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/dispatch"
)

// requestBody is the JSON body of /v1/check and /v1/settle. A request ID or mode is accepted only in the body,
// because gateways forward the headers and query string of untrusted callers.
type requestBody struct {
	ID      *identifier `json:"id"`
	TTL     *string     `json:"ttl"`
	Mode    *string     `json:"mode"`
	MaxWait *string     `json:"max_wait"`
	Checks  checkList   `json:"checks"`
}

type bodyCheck struct {
	Policy string         `json:"policy"`
	Key    identifier     `json:"key"`
	Cost   jsontext.Value `json:"cost"`  // raw JSON, so that null can be distinguished from a missing member
	Lease  identifier     `json:"lease"` // ID of the lease, for policies that limit concurrency
}

// isCheckWithoutOptions reports whether the body is a plain check, without id, ttl, mode or max_wait.
//
// A plain check accepts some ambiguous input in its strictest interpretation, because its caller may fail open
// after a 400. Other requests reject such input, because it could affect billing.
func (b *requestBody) isCheckWithoutOptions(settling bool) bool {
	return !settling && b.ID == nil && b.TTL == nil && b.Mode == nil && b.MaxWait == nil
}

var modes = map[string]limit.Mode{"consume": limit.Consume, "peek": limit.Peek, "force": limit.Force, "at_most": limit.AtMost}

// readBody reads a request to /v1/check or /v1/settle. If ok is false, an error response has been written.
func (h *Handler) readBody(w http.ResponseWriter, r *http.Request, settling bool) (limits []dispatch.Limit, t dispatch.Terms, ok bool) {
	if !allowMethods(w, r, http.MethodPost) {
		return nil, t, false
	}
	if h.mayBeFromWebPage(r) {
		reject(w, http.StatusForbidden, webPageRejectedDetail)
		return nil, t, false
	}
	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err == nil {
		limits, t, err = parseBody(text, settling)
	}
	switch {
	case err != nil:
		h.rejectMalformed(w, r, err.Error())
	case (settling || t != dispatch.Terms{}) && r.Header.Get("Origin") != "" && !h.Token.Required():
		// Browsers send Sec-Fetch-Site only to HTTPS and loopback, but send Origin with every POST. Plain checks
		// with an Origin header are accepted for backward compatibility.
		reject(w, http.StatusForbidden, "Requests from web pages are not allowed: omit the Origin header, or start the server with --http-token-file.")
	default:
		return limits, t, true
	}
	return nil, t, false
}

// parseBody parses a JSON body into 1 to 64 limits. A missing cost defaults to 1, or to −1 when settling.
func parseBody(text []byte, settling bool) (limits []dispatch.Limit, t dispatch.Terms, err error) {
	if bytes.Contains(text, []byte{0}) {
		return nil, t, errors.New("the body has a NUL byte, as UTF-16 has: send JSON as UTF-8")
	}
	var b requestBody
	if err = b.decode(input.TrimBOM(text)); err != nil {
		return nil, t, err
	}
	if t, err = b.parseOptions(); err != nil {
		return nil, t, err
	}
	switch {
	case b.Checks.members > 1 && !b.isCheckWithoutOptions(settling):
		return nil, t, errors.New("the member checks is repeated: put all checks in one list")
	case len(b.Checks.all) > command.MaxLimits:
		return nil, t, fmt.Errorf("too many limits: want at most %d checks", command.MaxLimits)
	case t.Mode == limit.AtMost && len(b.Checks.all) > 1:
		return nil, t, errors.New("mode at_most takes one check, because several limits would grant different amounts")
	case t.Mode == limit.Peek && settling:
		return nil, t, errors.New("mode peek charges nothing, so there is nothing to settle")
	}
	limits = make([]dispatch.Limit, len(b.Checks.all))
	for i, c := range b.Checks.all {
		l := &limits[i]
		*l = dispatch.Limit{Policy: []byte(c.Policy), Key: []byte(c.Key.text), Cost: 1}
		if c.Lease.text != "" {
			l.Lease = []byte(c.Lease.text)
		}
		nullCost := string(c.Cost) == "null"
		switch {
		case c.Lease.invalidUnicode != "": // different lease IDs could decode to the same string and count as one lease
			return nil, t, c.Lease.encodingError(fmt.Sprintf("checks[%d].lease", i))
		case c.Key.invalidUnicode != "" && !b.isCheckWithoutOptions(settling): // tolerated in a plain check, where colliding keys merely share a limit
			return nil, t, c.Key.encodingError(fmt.Sprintf("checks[%d].key", i))
		case command.EqualFold(l.Policy, "ID"): // LIMITALL would parse this name as its ID option
			return nil, t, fmt.Errorf("unknown policy %s: that name is reserved", policy.Quote(l.Policy))
		case settling && (c.Policy == "" || c.Key.text == ""): // SETTLE cannot detect an empty policy or key, because it receives them joined as policy:key
			return nil, t, fmt.Errorf("checks[%d] needs a policy and a key", i)
		case settling && c.Lease.text == "" && t.ID == "":
			return nil, t, errors.New("the id is missing: give the id that was sent to /v1/check, or a lease in each check")
		case nullCost && t.Mode == limit.Force && !settling: // JSON.stringify writes null for NaN; do not guess the cost of work that is already done
			return nil, t, fmt.Errorf("invalid cost null in checks[%d]: mode force needs a known cost, so give a whole number, or omit the cost to charge 1", i)
		case c.Cost != nil && !nullCost:
			var want string
			l.Cost, want = parseJSONCost(c.Cost)
			if want != "" {
				return nil, t, fmt.Errorf("invalid cost %s in checks[%d]: want %s", policy.Quote(c.Cost), i, want)
			}
		case settling:
			l.Cost = -1
		}
	}
	return limits, t, nil
}

// parseOptions validates the options before they reach the store, so that a failure mode cannot allow a request
// with invalid options.
func (b *requestBody) parseOptions() (t dispatch.Terms, err error) {
	invalid := func(field, value, want string) (dispatch.Terms, error) {
		return t, fmt.Errorf("invalid %s %s: want %s", field, policy.Quote([]byte(value)), want)
	}
	if b.ID != nil {
		if b.ID.invalidUnicode != "" { // different IDs could decode to the same string and be treated as retries
			return t, b.ID.encodingError("id")
		}
		t.ID = b.ID.text
		if t.ID == "" || len(t.ID) > limit.MaxLeaseID {
			return invalid("id", t.ID, "1 to 128 bytes")
		}
	}
	if b.TTL != nil {
		t.TTL = *b.TTL
		switch ns, ok := input.Period([]byte(t.TTL)); {
		case !ok:
			return invalid("ttl", t.TTL, policy.WantPeriod([]byte(t.TTL)))
		case ns > engine.MaxReceiptTTL:
			return invalid("ttl", t.TTL, "at most 24h")
		case b.ID == nil:
			return t, errors.New("ttl needs an id, because it sets how long the request ID is remembered")
		}
	}
	if b.MaxWait != nil {
		t.MaxWait = *b.MaxWait
		if _, ok := input.MaxWait([]byte(t.MaxWait)); !ok {
			return invalid("max_wait", t.MaxWait, "0 or "+policy.WantPeriod([]byte(t.MaxWait)))
		}
	}
	if b.Mode != nil {
		var ok bool
		t.Mode, ok = modes[*b.Mode]
		if !ok {
			return invalid("mode", *b.Mode, "consume, peek, force or at_most")
		}
	}
	return t, nil
}
