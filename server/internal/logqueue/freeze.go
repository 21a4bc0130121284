package logqueue

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
)

// Memory overhead in bytes per queued line and per attribute, excluding their text.
const (
	lineOverhead = 384
	attrOverhead = 48
)

// snapshotRecord returns a deep copy of r, and the copy's size in bytes. The copy is needed because another
// goroutine formats the record later. By then, the caller may have changed a buffer or struct that r points to.
func snapshotRecord(r slog.Record) (snapshot slog.Record, size int) {
	snapshot = slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	size = lineOverhead + len(r.Message)
	for attr := range r.Attrs {
		value, bytes := snapshotValue(attr.Value)
		snapshot.AddAttrs(slog.Attr{Key: attr.Key, Value: value})
		size += attrOverhead + bytes
	}
	return snapshot, size
}

func snapshotValue(v slog.Value) (snapshot slog.Value, size int) {
	v = v.Resolve()
	switch v.Kind() {
	case slog.KindString:
		return slog.StringValue(strings.Clone(v.String())), len(v.String()) // a substring would keep its whole string alive
	case slog.KindGroup:
		attrs := slices.Clone(v.Group())
		for i := range attrs {
			value, bytes := snapshotValue(attrs[i].Value)
			attrs[i].Value = value
			size += attrOverhead + bytes
		}
		return slog.GroupValue(attrs...), size
	case slog.KindAny:
		return snapshotAny(v.Any())
	}
	return v, 0
}

// snapshotAny copies a value of kind slog.KindAny. It preserves the Go type where possible, because an embedder's
// handler may inspect the type.
func snapshotAny(value any) (snapshot slog.Value, size int) {
	if b, isBytes := value.([]byte); isBytes {
		return slog.AnyValue(bytes.Clone(b)), len(b)
	}
	text := formatText(value)
	_, isError := value.(error) // errors are immutable by convention, so they need no copy
	if isError || isScalar(reflect.ValueOf(value).Kind()) {
		return slog.AnyValue(value), len(text)
	}
	if list, isList := value.([]string); isList {
		return slog.AnyValue(slices.Clone(list)), len(text)
	}
	document, err := json.Marshal(value)
	return slog.AnyValue(renderedValue{text, document, err}), len(text) + len(document)
}

// isScalar reports whether kind is a boolean, number or string, or reflect.Invalid, the kind of nil.
func isScalar(kind reflect.Kind) bool { return kind <= reflect.Complex128 || kind == reflect.String }

// formatText formats a value as slog.TextHandler does.
func formatText(value any) string {
	marshaler, marshals := value.(encoding.TextMarshaler)
	v := reflect.ValueOf(value)
	isNil := v.Kind() == reflect.Pointer && v.IsNil() // leave nil pointers to fmt, which recovers if their methods panic
	if marshals && !isNil {
		text, err := marshaler.MarshalText()
		if err == nil {
			return string(text)
		}
	}
	return fmt.Sprintf("%+v", value)
}

// renderedValue is a value preformatted as both text and JSON, the two forms that handlers use.
type renderedValue struct {
	text     string
	document []byte
	err      error // error from json.Marshal
}

func (r renderedValue) String() string               { return r.text }
func (r renderedValue) MarshalJSON() ([]byte, error) { return r.document, r.err }
