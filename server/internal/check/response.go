package check

import (
	"strconv"
	"time"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/format"
	"github.com/stint-dev/stint/server/resp"
)

// Responder renders decisions for HTTP callers. /v1/check and CHECK share it, so both respond alike. A reused
// Responder does not allocate. The zero value is ready.
type Responder struct {
	answer.Renderer
	text   []byte // scratch buffer for the headers or the body of a CHECK reply
	number [20]byte
}

// TimeFor returns the time to pass to EachField. It reads the clock only if f has a field that shows the time.
func TimeFor(f answer.Fields) time.Time {
	if f&answer.XRateLimitEpoch == 0 {
		return time.Time{}
	}
	return time.Now()
}

// ServerFields calls set for each header that the server adds after the answer.Fields headers: the failure mode,
// and a leaky bucket's delay. value is valid only during the call.
func (r *Responder) ServerFields(d *answer.Decision, set func(name string, value []byte)) {
	if mode := d.Mode(); mode != "" {
		set("X-Ratelimit-Mode", append(r.number[:0], mode...))
	}
	if delay, ok := d.Delay(); ok {
		set(answer.DelayField, strconv.AppendInt(r.number[:0], delay.Milliseconds(), 10))
	}
}

// AppendBody appends the JSON response to a check; for a denial, that is a problem details document. If a failure
// mode was applied, code identifies the underlying error. granted holds the units granted per limit, and may be
// nil.
func (r *Responder) AppendBody(dst []byte, d *answer.Decision, code Code, granted []int64) []byte {
	if d.Allowed {
		dst = append(dst, `{"allowed":true`...)
	} else {
		dst = r.AppendProblem(dst, d, d.Status())
		dst = append(dst[:len(dst)-len("}\n")], `,"allowed":false`...)
	}
	if delay, ok := d.Delay(); ok {
		dst = strconv.AppendInt(append(dst, `,"delay_ms":`...), delay.Milliseconds(), 10)
	}
	if code == "" && d.Mode() != "" {
		code = CodeUnavailable
	}
	if code != "" {
		dst = format.AppendJSON(append(dst, `,"code":`...), code)
	}
	dst = append(dst, `,"limits":[`...)
	for i := range d.Limits {
		units := int64(0)
		if granted != nil {
			units = granted[i]
		}
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendLimit(dst, &d.Limits[i], units)
	}
	return append(dst, "]}\n"...)
}

func appendLimit(dst []byte, l *answer.Limit, granted int64) []byte {
	dst = format.AppendJSON(append(dst, `{"policy":`...), l.Name)
	dst = strconv.AppendInt(append(dst, `,"limit":`...), l.Quota, 10)
	dst = strconv.AppendInt(append(dst, `,"remaining":`...), l.Remaining, 10)
	dst = strconv.AppendInt(append(dst, `,"reset_ms":`...), Millis(l.Reset), 10)
	dst = strconv.AppendInt(append(dst, `,"granted":`...), granted, 10)
	dst = format.AppendJSON(append(dst, `,"reason":`...), l.Reason)
	return append(dst, '}')
}

// WriteCheckReply writes the first part of the reply to CHECK. The caller must then write the rows and, if
// withModes is set, the failure modes.
func (r *Responder) WriteCheckReply(w *resp.Writer, f answer.Fields, d *answer.Decision, code Code, now time.Time, withModes bool) {
	fields, count := resp.Writer{B: r.text[:0]}, 0
	add := func(name string, value []byte) {
		fields.BulkString(name)
		fields.Bulk(value)
		count += 2
	}
	r.EachField(f, d, now, add)
	r.ServerFields(d, add)
	if withModes {
		w.B = append(w.B, "*6\r\n"...)
	} else {
		w.B = append(w.B, "*5\r\n"...)
	}
	w.Int(int64(d.Status()))
	w.Array(count)
	w.B = append(w.B, fields.B...)
	r.text = fields.B[:0]
	if d.Allowed {
		delay, _ := d.Delay()
		w.B = append(w.B, "$0\r\n\r\n"...)       // no body
		w.Int(max(delay, d.Wait).Milliseconds()) // d.Wait holds the delay even if this node lacks the policy
		return
	}
	r.text = r.AppendBody(r.text, d, code, nil)
	w.Bulk(r.text)
	w.Int(Millis(d.Wait))
}

// Millis converts a wait to milliseconds for a reply. answer.Never becomes −1.
func Millis(d time.Duration) int64 {
	if d == answer.Never {
		return -1
	}
	return d.Milliseconds()
}

// Duration is the inverse of Millis.
func Duration(ms int64) time.Duration {
	const maxMillis = int64(1<<63-1) / int64(time.Millisecond)
	if ms < 0 {
		return answer.Never
	}
	return time.Duration(min(ms, maxMillis)) * time.Millisecond
}
