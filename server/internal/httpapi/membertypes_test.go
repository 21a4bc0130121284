package httpapi

import "testing"

func TestAMemberOfTheWrongTypeIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		`{"id": 7}`:                                "invalid id: want a string",
		`{"ID": {}}`:                               "invalid id: want a string",
		`{"id": 7, "id": "a"}`:                     "invalid id: want a string",
		`{"id": null, "mode": true}`:               "invalid mode: want a string",
		`{"TTL": 1e999} {}`:                        `invalid ttl: want a string like "10m"`,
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
