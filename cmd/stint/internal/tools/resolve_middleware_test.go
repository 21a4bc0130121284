package tools

import "testing"

// Middleware hashes a credential as a rule does, but the server has no rule that says so.

func TestAKeyThatMiddlewareHashes(t *testing.T) {
	counter := hashedKey("X-Api-Key", apiKey)
	for name, d := range map[string]*desk{
		"without rules":        newDesk(t, "POLICY SET api fixed-window 1 1d"),
		"beside a rule by ip":  newDeskWithRules(t, "{policy: api, key: ip}"),
		"beside a plain value": newDeskWithRules(t, "{policy: api, key: header:X-User}"),
	} {
		t.Log(name)
		d.want("call LIMIT api "+counter, "ok")
		d.wantUnlogged("why api:"+apiKey, counter+" is denied", "exit 1")
		d.wantUnlogged("why "+apiKey, counter+" is denied", "exit 1")
		d.wantUnlogged("block api:"+apiKey, "exit 0")
		d.want("call LIMIT api "+counter, "blocked")
		d.want("call DEL api:"+counter, "1") // only the block is left
		d.wantUnlogged("unblock api:"+apiKey, "exit 0")
		d.want("override", "!api:")
	}
}

func TestAHashedKeyIsFoundWithoutItsPolicy(t *testing.T) {
	d := newDesk(t, "POLICY SET api fixed-window 1 1d", "POLICY SET other fixed-window 1 1d")
	counter := hashedKey("X-Auth-Token", apiKey)
	d.want("call LIMIT api "+counter, "ok")
	d.wantUnlogged("block "+apiKey, "api:"+counter+" is denied", "exit 0")
	d.want("call DEL api:"+counter, "1")
	d.wantUnlogged("unblock "+apiKey, "exit 0")
	d.want("override", "!api:")
}

func TestAPlainKeyFromBeforeTheHashingDoesNotHideItsHash(t *testing.T) {
	for _, header := range []string{"X-Api-Key", "Authorization"} {
		d := newDesk(t, "POLICY SET api calendar-window 5 month")
		d.want("call LIMIT api "+apiKey, "ok")
		d.want("call LIMIT api "+hashedKey(header, apiKey), "ok")
		d.want("block api:"+apiKey, "ambiguous", "api:"+hashedKey(header, apiKey), "exit 1")
	}
}

func TestACredentialIsHashedBeforeItsFirstRequest(t *testing.T) {
	for typed, counter := range map[string]string{
		"header:x-api-key=" + apiKey: hashedKey("X-Api-Key", apiKey),
		"cookie:sid=" + apiKey:       hashedPart("cookie:sid", apiKey),
		"header:X-User=ann":          "header:X-User=ann",
	} {
		d := newDesk(t, "POLICY SET api fixed-window 1 1d")
		d.wantUnlogged("block api:"+typed, "exit 0")
		d.want("call LIMIT api "+counter, "blocked")
		d.wantUnlogged("unblock api:"+typed, "exit 0")
		d.want("override", "!api:")
	}
}
