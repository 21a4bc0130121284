// Package verdict renders what the server adds to package answer: its own headers, and the members of the JSON response to
// a check. /v1/check and CHECK share it, so both respond alike.
package verdict

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/checkerr"
)

// Headers calls set with the headers that follow those of answer.Fields: the failure mode, and a leaky bucket's delay.
func Headers(d *answer.Decision, set func(name, value string)) {
	if mode := d.Mode(); mode != "" {
		set("X-Ratelimit-Mode", mode)
	}
	if delay, ok := d.Delay(); ok {
		set(answer.DelayField, strconv.FormatInt(delay.Milliseconds(), 10))
	}
}

// Body is the response of /v1/check. A denial has these members in its problem document.
type Body struct {
	Allowed bool          `json:"allowed"`
	DelayMs *int64        `json:"delay_ms,omitempty"` // only with a leaky bucket
	Code    checkerr.Code `json:"code,omitempty"`     // only if a limit was not decided
	Limits  []Limit       `json:"limits"`
}

// Limit describes one limit after a check.
type Limit struct {
	Policy    string `json:"policy"`
	Limit     int64  `json:"limit"`
	Remaining int64  `json:"remaining"`
	ResetMs   int64  `json:"reset_ms"`
	Granted   int64  `json:"granted"`
	Reason    string `json:"reason"`
}

// NewBody describes a decision in which nothing is granted. code is that of the error that a failure mode has answered, if any.
func NewBody(d *answer.Decision, code checkerr.Code) Body {
	b := Body{Allowed: d.Allowed, Code: code, Limits: make([]Limit, len(d.Limits))}
	if delay, ok := d.Delay(); ok {
		b.DelayMs = new(delay.Milliseconds())
	}
	if code == "" && d.Mode() != "" {
		b.Code = checkerr.Unavailable
	}
	for i, l := range d.Limits {
		b.Limits[i] = Limit{l.Name, l.Quota, l.Remaining, Millis(l.Reset), 0, l.Reason}
	}
	return b
}

// Problem returns the problem document of the denial d, with the members of b.
func (b *Body) Problem(d *answer.Decision) []byte {
	members, _ := json.Marshal(b) // strings and numbers
	members[0] = ','
	return slices.Concat(bytes.TrimSuffix(d.Problem(d.Status()), []byte("}\n")), members, []byte("\n"))
}

// Millis is −1 for never.
func Millis(d time.Duration) int64 {
	if d == answer.Never {
		return -1
	}
	return d.Milliseconds()
}
