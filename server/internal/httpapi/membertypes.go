package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
)

// stringMembers maps the path of each string member of a request body to the description used in type errors.
var stringMembers = map[string]string{
	"id":            "a string",
	"ttl":           `a string like "10m"`,
	"mode":          "a string",
	"max_wait":      `a string like "500ms"`,
	"checks.policy": "a string",
	"checks.key":    "a string",
	"checks.lease":  "a string",
}

var errChecksType = errors.New("invalid checks: want a list of objects")

// checkMemberTypes returns an error that names the first member of a JSON object whose value has the wrong type.
// json.UnmarshalTypeError.Field is unsuitable: it is empty for errors from an UnmarshalJSON method.
func checkMemberTypes(object []byte, prefix string) error {
	for name, value := range objectMembers(object) {
		path := prefix + strings.ToLower(name) // the decoder ignores case
		if want := stringMembers[path]; want != "" && !decodesAs[string](value) {
			return fmt.Errorf("invalid %s: want %s", path, want)
		}
		if path != "checks" {
			continue
		}
		var checks []json.RawMessage
		if json.Unmarshal(value, &checks) != nil {
			return errChecksType
		}
		for _, check := range checks {
			if !decodesAs[struct{}](check) {
				return errChecksType
			}
			if err := checkMemberTypes(check, "checks."); err != nil {
				return err
			}
		}
	}
	return nil
}

func decodesAs[T any](value []byte) bool { return json.Unmarshal(value, new(T)) == nil }

// objectMembers yields the members of a JSON object in order, including repeated names. It yields nothing if text
// is not an object.
func objectMembers(text []byte) iter.Seq2[string, json.RawMessage] {
	return func(yield func(string, json.RawMessage) bool) {
		d := json.NewDecoder(bytes.NewReader(text))
		if first, _ := d.Token(); first != json.Delim('{') {
			return
		}
		for d.More() {
			token, _ := d.Token()
			name, ok := token.(string)
			var value json.RawMessage
			if !ok || d.Decode(&value) != nil || !yield(name, value) {
				return
			}
		}
	}
}
