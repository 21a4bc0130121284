package httpapi

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"
	"testing"
)

func TestAMemberOfTheWrongTypeIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		`{"id": 7}`:                                "invalid id: want a string",
		`{"ID": {}}`:                               "invalid id: want a string",
		`{"id": 7, "id": "a"}`:                     "invalid id: want a string",
		`{"id": null, "mode": true}`:               "invalid mode: want a string",
		`{"TTL": 1e999} {}`:                        `invalid ttl: want a string like "10m"`,
		`{"checks": [{"key": {"a": 1}}]}`:          "invalid checks.key: want a string",
		`{"max_wait": 5}`:                          `invalid max_wait: want a string like "500ms"`,
		`{"checks": "a"}`:                          "invalid checks: want a list of objects",
		`{"checks": [{}, []]}`:                     "invalid checks: want a list of objects",
		`{"checks": null, "id": []}`:               "invalid id: want a string",
		`{"checks": [null, {"policy": 1}]}`:        "invalid checks.policy: want a string",
		`{"checks": [{"cost": 1, "Key": 1}]}`:      "invalid checks.key: want a string",
		`{"checks": [{"lease": 1}], "checks": []}`: "invalid checks.lease: want a string",
	} {
		_, _, err := parseBody([]byte(text), false)
		if err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}

// listOfV1 is checkList for the decoder of encoding/json v1.
type listOfV1 checkList

func (l *listOfV1) UnmarshalJSON(text []byte) error {
	var more []bodyCheck
	err := strictV1Decoder(text).Decode(&more)
	l.all = append(l.all, more...)
	l.members++
	return err
}

func strictV1Decoder(text []byte) *json.Decoder {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d
}

func decodeWithV1(text []byte) (body requestBody, ok bool) {
	var b struct {
		requestBody
		Checks listOfV1 `json:"checks"`
	}
	d := strictV1Decoder(text)
	if d.Decode(&b) != nil {
		return body, false
	}
	_, end := d.Token()
	body = b.requestBody
	body.Checks = checkList(b.Checks)
	return body, end == io.EOF && len(body.Checks.all) > 0
}

// FuzzBodiesDecodeAsWithV1: callers rely on the leniency of v1, so the same bodies must pass, with the same meaning.
func FuzzBodiesDecodeAsWithV1(f *testing.F) {
	for _, text := range []string{
		`{"id": "a", "ttl": "1m", "mode": "force", "max_wait": "0", "checks": [{"policy": "p", "key": "k", "cost": 1e1, "lease": "l"}]}`,
		`{"ID": "a", "MAX_WAIT": "0", "chec\u212a\u017f": [{"Policy": "p", "KEY": "k", "Cost": "7"}]}`,
		`{"maxwait": "0", "max-wait": "0", "checks": [{}]}`,
		`{"checks": [{"key": "a", "key": "b", "key": null, "policy": "p", "policy": null, "cost": 5, "cost": null}]}`,
		`{"checks": [{"cost": 5}], "checks": null, "checks": [null, {"cost": {"a": 1, "a": [ "\ud800" ]}}]}`,
		`{"id": "a", "id": null, "ttl": "1m", "ttl": null, "checks": [{"lease": "l", "lease": null}]}`,
		"{\"id\": \"\xfc\", \"checks\": [{\"policy\": \"\xff\", \"key\": \"\\ud83d\xfc\"}]} \r\n",
		`{"checks": [{}]} ]`,
		`{"checks": [{}],}`,
		`null`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		want, ok := decodeWithV1(text)
		var got requestBody
		err := got.decode(text)
		if ok != (err == nil) || ok && !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v; v1 gives %+v, %v", text, got, err, want, ok)
		}
	})
}
