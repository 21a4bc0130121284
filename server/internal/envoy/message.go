package envoy

import (
	"cmp"
	"encoding/binary"
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/internal/rulekey"
	"github.com/stint-dev/stint/server/rules"
)

// request is a decoded RateLimitRequest. Its byte slices alias the encoded message.
type request struct {
	domain      []byte
	descriptors []descriptor
	hits        uint32 // cost for descriptors without their own hits_addend; 0 means 1

	limits []dispatch.Limit // the limits to check, filled by buildLimits
	value  []byte           // scratch buffer for canonicalizeEntries
	keyBuf []byte           // backing buffer for the keys and counters of the limits

	response []byte // scratch buffer for encodeResponse
	problem  []byte // scratch buffer for the body of a denial
	renderer answer.Renderer
}

// requests is a pool of *request. Unusually large requests are not returned to it.
var requests = sync.Pool{New: func() any { return new(request) }}

// maxPooledLen is the maximum number of descriptors, and of entries per descriptor, in a request that is returned
// to the pool.
const maxPooledLen = 8

// release resets r and returns it to the pool, unless it is too large.
func (r *request) release() {
	if len(r.descriptors) > maxPooledLen {
		return
	}
	for i := range r.descriptors {
		x := &r.descriptors[i]
		if len(x.entries) > maxPooledLen {
			return
		}
		clear(x.entries)
		*x = descriptor{entries: x.entries[:0]}
	}
	clear(r.limits)
	r.domain, r.hits = nil, 0
	r.descriptors, r.limits, r.keyBuf = r.descriptors[:0], r.limits[:0], r.keyBuf[:0]
	requests.Put(r)
}

// descriptor is a RateLimitDescriptor.
type descriptor struct {
	entries  []rules.EnvoyEntry
	override *limitOverride
	hits     uint64
	hasHits  bool // the descriptor has its own hits_addend
	refund   bool // the hits are refunded instead of charged

	// The fields below are set while the descriptor is matched and decided.
	limit           *rules.EnvoyLimit  // nil if no limit applies
	canonical       []rules.EnvoyEntry // the entries in canonical form; nil if they are used as sent
	hashed          rulekey.EntrySet   // the entries that are hashed in the key
	rulePolicy      []byte             // the policy of the matching rule, even if a limit override replaces it
	withoutOverride *descriptor        // this descriptor without its limit override, for the block check; nil if none is needed
	force           bool               // an explicit cost is charged even if it is denied
	cost            int64
	apart           dispatch.Apart
	answer          *answer.Limit // the result for this descriptor; nil if it was not decided
}

// limitOverride is a limit that Envoy sends with a descriptor, in place of the limit from the rules.
type limitOverride struct {
	requests   uint32
	unit       uint64 // Envoy's enum value for the time unit
	multiplier uint64 // length of the window in units; 0 means 1
}

const (
	maxLimits      = 64   // maximum number of limits that can be decided together
	maxDescriptors = 1024 // maximum number of descriptors, with or without a limit; bounds the memory of a request
)

var (
	errMalformedMessage   = grpcErrorf(codes.InvalidArgument, "the message is not a valid RateLimitRequest")
	errTooManyDescriptors = grpcErrorf(codes.InvalidArgument, "the request has more than %d descriptors", maxDescriptors)
	errTooManyLimits      = grpcErrorf(codes.InvalidArgument, "the request has more than %d descriptors with a limit", maxLimits)
)

// Protobuf wire types, which are the low three bits of a field's tag.
const (
	asNumber = uint64(protowire.VarintType)
	asBytes  = uint64(protowire.BytesType)
)

// forEachProtoField calls f for each field of a protobuf message, with the field's tag and its varint or bytes
// value.
func forEachProtoField(b []byte, f func(tag, n uint64, b []byte) error) error {
	for len(b) > 0 {
		field, kind, size := protowire.ConsumeTag(b)
		if size < 0 {
			return errMalformedMessage
		}
		b = b[size:]
		var n uint64
		var value []byte
		switch kind {
		case protowire.VarintType:
			n, size = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			value, size = protowire.ConsumeBytes(b)
		default:
			size = protowire.ConsumeFieldValue(field, kind, b)
		}
		if size < 0 {
			return errMalformedMessage
		}
		b = b[size:]
		if err := f(protowire.EncodeTag(field, kind), n, value); err != nil {
			return err
		}
	}
	return nil
}

// decode parses an encoded RateLimitRequest into r.
func (r *request) decode(b []byte) error {
	return forEachProtoField(b, func(tag, n uint64, b []byte) error {
		switch tag {
		case 1<<3 | asBytes:
			r.domain = b
		case 2<<3 | asBytes:
			if len(r.descriptors) == maxDescriptors {
				return errTooManyDescriptors
			}
			r.descriptors = slices.Grow(r.descriptors, 1)[:len(r.descriptors)+1] // a pooled element is already reset, and keeps the capacity of its entries
			return r.descriptors[len(r.descriptors)-1].decode(b)
		case 3<<3 | asNumber:
			r.hits = uint32(n)
		}
		return nil
	})
}

func (d *descriptor) decode(b []byte) error {
	return forEachProtoField(b, func(tag, n uint64, b []byte) error {
		switch tag {
		case 1<<3 | asBytes:
			d.entries = append(d.entries, rules.EnvoyEntry{})
			return decodeEntry(b, &d.entries[len(d.entries)-1])
		case 2<<3 | asBytes:
			if d.override == nil {
				d.override = new(limitOverride)
			}
			return d.override.decode(b)
		case 3<<3 | asBytes:
			d.hasHits = true
			return decodeWrappedUint(b, &d.hits)
		case 4<<3 | asNumber:
			d.refund = n != 0
		}
		return nil
	})
}

func decodeEntry(b []byte, e *rules.EnvoyEntry) error {
	return forEachProtoField(b, func(tag, _ uint64, b []byte) error {
		switch tag {
		case 1<<3 | asBytes:
			e.Key = b
		case 2<<3 | asBytes:
			e.Value = b
		}
		return nil
	})
}

func (o *limitOverride) decode(b []byte) error {
	return forEachProtoField(b, func(tag, n uint64, b []byte) error {
		switch tag {
		case 1<<3 | asNumber:
			o.requests = uint32(n)
		case 2<<3 | asNumber:
			o.unit = n
		case 3<<3 | asBytes:
			return decodeWrappedUint(b, &o.multiplier)
		}
		return nil
	})
}

// decodeWrappedUint decodes a protobuf wrapper message such as UInt64Value, which represents an optional number.
func decodeWrappedUint(b []byte, into *uint64) error {
	return forEachProtoField(b, func(tag, n uint64, _ []byte) error {
		if tag == 1<<3|asNumber {
			*into = n
		}
		return nil
	})
}

// Values of RateLimitResponse.Code.
const (
	codeOK   = 1
	codeOver = 2
)

// encodeResponse returns a RateLimitResponse. The result is a copy, because grpc-go sends it after r is released.
func (r *request) encodeResponse(d *answer.Decision, headers answer.Fields) []byte {
	b := appendVarintField(r.response[:0], 1, responseCode(d.Allowed))
	for i := range r.descriptors {
		b = appendMessage(b, 2, r.descriptors[i].appendStatus)
	}
	r.renderer.EachField(headers, d, check.TimeFor(headers), func(name string, value []byte) { b = appendHeader(b, toResponse, name, value) })
	if delay, ok := d.Delay(); ok { // send the delay in headers: Envoy does not wait, but a later filter or the backend can
		ms := strconv.FormatInt(delay.Milliseconds(), 10)
		b = appendHeader(appendHeader(b, toResponse, answer.DelayField, ms), toRequest, answer.DelayField, ms)
	}
	if !d.Allowed {
		r.problem = r.renderer.AppendProblem(r.problem[:0], d, http.StatusTooManyRequests)
		b = appendBytesField(b, 5, r.problem)
	}
	r.response = b
	return slices.Clone(b)
}

// Field numbers of response_headers_to_add and request_headers_to_add.
const (
	toResponse = 3
	toRequest  = 4
)

func appendHeader[T string | []byte](b []byte, to protowire.Number, name string, value T) []byte {
	return appendMessage(b, to, func(b []byte) []byte {
		b = appendBytesField(b, 1, name)
		for i := len(b) - len(name); i < len(b); i++ {
			if 'A' <= b[i] && b[i] <= 'Z' {
				b[i] += 'a' - 'A'
			}
		}
		return appendBytesField(b, 2, value)
	})
}

// appendStatus appends a DescriptorStatus. Envoy can be configured to generate response headers from the limit in
// that status.
func (x *descriptor) appendStatus(b []byte) []byte {
	l := x.answer
	switch {
	case l == nil && x.limit != nil, l != nil && l.Uncapped && l.Allowed: // unlimited
		return appendVarintField(appendVarintField(b, 1, codeOK), 3, math.MaxUint32)
	case l == nil:
		return appendVarintField(b, 1, codeOK)
	case l.Uncapped, l.Quota == 0 && (!l.Lifetime || l.Allowed): // the limit is unknown or irrelevant, so omit it
		return appendVarintField(b, 1, responseCode(l.Allowed))
	}
	b = appendVarintField(b, 1, responseCode(l.Allowed))
	b = appendMessage(b, 2, func(b []byte) []byte {
		quota, unit, times := toEnvoyRate(l)
		b = appendVarintField(b, 1, uint64(min(quota, math.MaxUint32)))
		b = appendBytesField(appendVarintField(b, 2, unit), 3, l.Name)
		if times > 1 {
			b = appendMessage(b, 4, func(b []byte) []byte { return appendVarintField(b, 1, times) })
		}
		return b
	})
	b = appendVarintField(b, 3, uint64(min(max(0, l.Remaining), math.MaxUint32)))
	reset := cmp.Or(l.Next, l.Reset)
	if !l.Allowed && l.Wait != answer.Never {
		reset = l.Wait
	} else if l.Lifetime || reset == answer.Never {
		return b
	}
	return appendMessage(b, 4, func(b []byte) []byte { return appendVarintField(b, 1, uint64(answer.Seconds(reset))) })
}

// toEnvoyRate converts a limit to Envoy's form: a quota for a window of times × unit. The result unit is Envoy's
// enum value for the longest time unit that divides the window. For a limit without a window, the results are
// l.Quota, 0, 0.
func toEnvoyRate(l *answer.Limit) (quota int64, unit, times uint64) {
	quota, seconds := l.Advertised()
	times = math.MaxUint32 + 1
	for i := range rules.EnvoyUnits {
		if length := answer.Seconds(rules.EnvoyUnits[i].Length); seconds > 0 && seconds%length == 0 && uint64(seconds/length) < times {
			unit, times = uint64(i)+1, uint64(seconds/length)
		}
	}
	if unit == 0 {
		return l.Quota, 0, 0
	}
	return quota, unit, times
}

func responseCode(allowed bool) uint64 {
	if allowed {
		return codeOK
	}
	return codeOver
}

// appendTag is like protowire.AppendTag, but is small enough to be inlined.
func appendTag(b []byte, field protowire.Number, kind protowire.Type) []byte {
	return binary.AppendUvarint(b, protowire.EncodeTag(field, kind))
}

func appendVarintField(b []byte, field protowire.Number, n uint64) []byte {
	return binary.AppendUvarint(appendTag(b, field, protowire.VarintType), n)
}

func appendBytesField[T string | []byte](b []byte, field protowire.Number, text T) []byte {
	b = binary.AppendUvarint(appendTag(b, field, protowire.BytesType), uint64(len(text)))
	return append(b, text...)
}

// appendMessage appends a nested message as a field. It encodes the message first, and then fills in the length
// prefix. The message is moved only if its length needs more than one byte.
func appendMessage(b []byte, field protowire.Number, message func([]byte) []byte) []byte {
	b = append(appendTag(b, field, protowire.BytesType), 0)
	begin := len(b)
	b = message(b)
	if len(b)-begin < 0x80 {
		b[begin-1] = byte(len(b) - begin)
		return b
	}
	var length [binary.MaxVarintLen64]byte
	return slices.Replace(b, begin-1, begin, protowire.AppendVarint(length[:0], uint64(len(b)-begin))...)
}
